import ApusBase
import StoreActor

/// Keeps a connection's writes to one key in order until they reach the window.
///
/// Nearly all writes get there at once, and are never recorded here. The others first wait for a
/// leader, a token, the read window, a quota or an alarm. Whatever the reason, later writes to their
/// keys are not served meanwhile, so they cannot take a resource that the earlier write waits for.
struct OrderPolicy: ~Copyable {
  /// The place of a write that is held up, or that waits behind one.
  final class Ticket {
    fileprivate let keys: WrittenKeys
    fileprivate let connection: UInt64
    /// Kept only until the ticket is issued.
    fileprivate var predecessors: [Write]
    fileprivate var predecessorCount: Int
    fileprivate var successors: [Write] = []

    init(_ keys: WrittenKeys, connection: UInt64, behind predecessors: [Write] = []) {
      self.keys = keys
      self.connection = connection
      self.predecessors = predecessors
      predecessorCount = predecessors.count
    }

    /// The tenant for whose write rate a predecessor waits.
    var share: TenantShare? { predecessors.lazy.compactMap(\.place?.share).first }
  }

  /// One connection's writes that delete ranges, and the last one for each key that no later range covers.
  private final class Line {
    var ranged: [(write: Write, keys: WrittenKeys)] = []
    var last: [Bytes: Write] = [:]
  }

  /// Every write is compared with each waiting range. Beyond this many, one stands for all keys.
  private static let rangesMax = 256

  private var lines: [UInt64: Line] = [:]
  private var unblocked = FirstInFirstOut<Write>()

  func ticketIfBlocked(_ call: Call, _ message: UnsafeRawBufferPointer) -> Ticket? {
    guard !lines.isEmpty, let line = lines[call.connectionID] else { return nil }
    var keys = WrittenKeys(call.method, Bytes(message))
    var earlier = keys.keys.compactMap { line.last[$0] }
    if !keys.ranges.isEmpty {
      if line.ranged.reduce(keys.ranges.count, { $0 + $1.keys.ranges.count }) > Self.rangesMax {
        keys.coverAll()
      }
      for (key, write) in line.last where keys.hasRange(containing: key) { earlier.append(write) }
    }
    earlier += line.ranged.filter { $0.keys.hasRange(overlapping: keys) }.map(\.write)
    return earlier.isEmpty ? nil : Ticket(keys, connection: call.connectionID, behind: earlier)
  }

  mutating func issue(_ ticket: Ticket, to write: Write) {
    let (line, keys) = (lines[ticket.connection] ?? Line(), ticket.keys)
    (lines[ticket.connection], write.ticket) = (line, ticket)
    for earlier in exchange(&ticket.predecessors, with: []) {
      earlier.ticket?.successors.append(write)
    }
    if !keys.ranges.isEmpty {
      // Whatever would wait for the writes that this one covers now waits for this one.
      line.last = line.last.filter { !keys.hasRange(containing: $0.key) }
      line.ranged.removeAll { keys.covers(rangesOf: $0.keys) }
      line.ranged.append((write, keys))
    }
    for key in keys.keys { line.last[key] = write }
  }

  /// The write has reached the window, or never will.
  mutating func release(_ write: Write) {
    guard let ticket = write.ticket.take() else { return }
    precondition(ticket.predecessorCount == 0, "a blocked write links the writes around it")
    for successor in ticket.successors {
      successor.ticket?.predecessorCount -= 1
      if successor.ticket?.predecessorCount == 0 { unblocked.append(successor) }
    }
    guard let line = lines[ticket.connection] else { return }
    if !ticket.keys.ranges.isEmpty { line.ranged.removeAll { $0.write === write } }
    for key in ticket.keys.keys where line.last[key] === write { line.last[key] = nil }
    if line.ranged.isEmpty, line.last.isEmpty { lines[ticket.connection] = nil }
  }

  mutating func next() -> Write? { unblocked.popFirst() }

  /// The writes that wait behind this one, directly or not, and count for no tenant yet.
  func unthrottledFollowers(of first: Write) -> [Write] {
    var (found, seen, open) = ([Write](), Set<UInt64>(), first.ticket?.successors ?? [])
    while let write = open.popLast() {
      guard write.place == nil, seen.insert(write.id).inserted else { continue }
      found.append(write)
      open += write.ticket?.successors ?? []
    }
    return found
  }
}
