import ApusBase
import EtcdAPI
import StoreActor

/// What happens with the answer to a request.
enum Waiter {
  /// The result is sent unchanged as the call's response.
  case call(Call)
  /// The result is passed to a continuation, which may belong to a call.
  case step(Call?, (StoreReply.Outcome) -> Void)
  /// The same, but the continuation also runs after the call has ended, for example to remove the
  /// key of a lock that nobody waits for.
  case detachedStep(Call?, (StoreReply.Outcome) -> Void)

  /// The call whose deadline ends the wait.
  var call: Call? {
    switch self {
    case .call(let call): call
    case .step(let call, _): call
    case .detachedStep: nil
    }
  }

  /// The call on whose behalf the request was made.
  var origin: Call? {
    switch self {
    case .call(let call): call
    case .step(let call, _), .detachedStep(let call, _): call
    }
  }

  func answer(_ outcome: StoreReply.Outcome) {
    switch (self, outcome) {
    case (.call(let call), .message(let message)): call.reply(message)
    case (.call(let call), .failure(let error)): call.fail(error)
    case (.step(_, let step), _), (.detachedStep(_, let step), _): step(outcome)
    }
  }
}

/// The requests that are waiting for a result, by ID. Each is removed exactly once, however it
/// ends.
struct WaitingCalls {
  struct Entry {
    var waiter: Waiter
    var startedAt: Instant
    /// True for a change of the membership, and for an applied write that is still reading.
    var isWrite: Bool
  }

  private var entries = RequestTable<Entry>()
  /// The request IDs in deadline order. Appending keeps that order, because all have the same
  /// timeout.
  private var order: [(id: UInt64, deadline: Instant)] = []
  private var head = 0
  private(set) var writes = 0

  var count: Int { entries.count }

  /// - Parameter deadline: when to give up; nil = never.
  mutating func add(
    _ id: UInt64, _ waiter: Waiter, isWrite: Bool = false, now: Instant, deadline: Instant?
  ) {
    if isWrite { writes += 1 }
    entries.insert(Entry(waiter: waiter, startedAt: now, isWrite: isWrite), at: id)
    if let deadline { order.append((id, deadline)) }
  }

  mutating func take(_ id: UInt64) -> Entry? {
    guard let entry = entries.remove(id) else { return nil }
    if entry.isWrite { writes -= 1 }
    return entry
  }

  func contains(_ id: UInt64) -> Bool { entries.contains(id) }

  subscript(id: UInt64) -> Waiter? { entries[id]?.waiter }

  /// Returns the calls whose client deadline has passed, sorted by ID. Scans all waiting requests.
  func overdue(now: Instant) -> [(id: UInt64, call: Call, isWrite: Bool)] {
    entries.filter { $0.waiter.call?.deadline ?? .never <= now }.compactMap { id, entry in
      entry.waiter.call.map { (id, $0, entry.isWrite) }
    }
  }

  /// The requests that have waited too long. Each is returned once.
  mutating func expired(now: Instant) -> [UInt64] {
    var expired: [UInt64] = []
    while head < order.count, order[head].deadline <= now {
      if contains(order[head].id) { expired.append(order[head].id) }
      head += 1
    }
    // Answered entries before the first open one are of no use either.
    while head < order.count, entries[order[head].id] == nil { head += 1 }
    if head > 1024, head * 2 > order.count {
      order.removeFirst(head)
      head = 0
    }
    return expired
  }
}
