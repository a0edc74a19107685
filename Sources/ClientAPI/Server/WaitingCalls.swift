import ApusBase
import ApusScheduling
import EtcdAPI
import StoreActor

/// What happens with the answer to a request.
enum Waiter {
  /// It is the call's answer, as it is.
  case call(Call)
  /// A service goes on with it, for a call if there is one.
  case step(Call?, (StoreReply.Outcome) -> Void)

  var call: Call? {
    switch self {
    case .call(let call): call
    case .step(let call, _): call
    }
  }

  func answer(_ outcome: StoreReply.Outcome) {
    switch (self, outcome) {
    case (.call(let call), .message(let message)): call.reply(message)
    case (.call(let call), .failure(let error)): call.fail(error)
    case (.step(_, let step), _): step(outcome)
    }
  }
}

/// Who waits for what, by request id. Every way out removes exactly once.
struct WaitingCalls {
  struct Entry {
    var waiter: Waiter
    /// Bytes in the log that this request accounts for.
    var bytes: Int
    var isWrite: Bool
    var startedAt: Instant
    /// A write's place in the window; nil while it is queued, and once it may be lost.
    var permit: WriteAdmission.Permit?
  }

  private var entries = RequestTable<Entry>()
  /// Ids in order of their deadline, which is the same distance for all.
  private var order: [(id: UInt64, deadline: Instant)] = []
  private var head = 0
  private(set) var writes = 0
  private(set) var writeBytes = 0

  var count: Int { entries.count }
  var writeMemoryBytes: Int { writeBytes + writes * Limits.callOverheadBytes }

  /// - Parameter deadline: when to give up; nil = never.
  mutating func add(
    _ id: UInt64, _ waiter: Waiter, bytes: Int = 0, isWrite: Bool = false,
    permit: WriteAdmission.Permit? = nil, now: Instant, deadline: Instant?
  ) {
    if isWrite {
      writes += 1
      writeBytes += bytes
    }
    entries.insert(
      Entry(waiter: waiter, bytes: bytes, isWrite: isWrite, startedAt: now, permit: permit), at: id)
    if let deadline { order.append((id, deadline)) }
  }

  mutating func take(_ id: UInt64) -> Entry? {
    guard let entry = entries.remove(id) else { return nil }
    if entry.isWrite {
      writes -= 1
      writeBytes -= entry.bytes
    }
    return entry
  }

  mutating func setPermit(_ permit: WriteAdmission.Permit?, of id: UInt64) {
    guard var entry = entries[id] else { return }
    entry.permit = permit
    entries.insert(entry, at: id)
  }

  /// Returns the window of all writes that were proposed at or before `time`, because they may be
  /// lost. Their callers keep waiting: such a write may still be committed.
  mutating func releaseWindow(proposedThrough time: Instant) {
    for (id, _) in entries.filter({ $0.permit?.admittedAt ?? .never <= time }) {
      setPermit(nil, of: id)
    }
  }

  /// What waits under `id` is under way for as long as it takes.
  mutating func keepWithoutDeadline(_ id: UInt64) {
    order.removeAll { $0.id == id }
    head = 0
  }

  func contains(_ id: UInt64) -> Bool { entries.contains(id) }

  subscript(id: UInt64) -> Waiter? { entries[id]?.waiter }

  /// Calls whose own deadline has passed, in the order of their ids. Looks at all that are open.
  func overdue(now: Instant) -> [(id: UInt64, call: Call, isWrite: Bool)] {
    entries.filter { $0.waiter.call?.deadline ?? .never <= now }.compactMap { id, entry in
      entry.waiter.call.map { (id, $0, entry.isWrite) }
    }
  }

  /// Removes and returns what has waited too long.
  mutating func expired(now: Instant) -> [Entry] {
    var expired: [Entry] = []
    while head < order.count, order[head].deadline <= now {
      if let entry = take(order[head].id) { expired.append(entry) }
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
