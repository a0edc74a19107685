import ApusBase
import RaftActor

/// The newest entries that a member has applied, in bounded memory, until they are archived.
struct Backlog {
  /// How a position in an archive relates to this member's Raft log.
  enum Relation {
    case same
    case differs
    /// The member has not applied that index yet.
    case ahead
    /// The entry has left the backlog, or its mark proves nothing.
    case unknown
  }

  private struct Item {
    let batch: AppliedBatch
    let end: LogPosition
    let arrival: Instant
    let timing: SegmentTiming
    let bytes: Int
  }

  private let bytesMax: Int
  private var items: [Item] = []
  /// The position before the first entry.
  private(set) var base = LogPosition(index: 0, revision: 0, time: 0, mark: .unknown)
  private(set) var bytes = 0

  init(bytesMax: Int) { self.bytesMax = bytesMax }

  var end: LogPosition { items.last?.end ?? base }

  // MARK: - Adding and removing

  /// The first batch after a start may have any index.
  mutating func append(_ batch: AppliedBatch, at arrival: Instant, timing: SegmentTiming) {
    if batch.firstIndex != end.index + 1 { restart(after: batch.firstIndex - 1) }
    let position = LogPosition(
      index: batch.lastIndex, revision: batch.revision, time: batch.time,
      mark: end.mark.advanced(over: batch.entries[...]))
    let size = batch.memoryBytes
    items.append(Item(batch: batch, end: position, arrival: arrival, timing: timing, bytes: size))
    bytes += size
    if bytes > bytesMax { dropOldest() }
  }

  mutating func restart(after index: LogIndex) {
    self = Backlog(bytesMax: bytesMax)
    base.index = index
  }

  /// Removes the batches that have no entry above `index`.
  mutating func remove(through index: LogIndex) { removeFirst(firstItem(after: index)) }

  /// Frees an eighth of the limit at once, because each removal moves the remaining items.
  private mutating func dropOldest() {
    var (count, left) = (0, bytes)
    while left > bytesMax - bytesMax / 8, count < items.count - 1 {
      left -= items[count].bytes
      count += 1
    }
    removeFirst(count)
  }

  private mutating func removeFirst(_ count: Int) {
    guard count > 0 else { return }
    base = items[count - 1].end
    bytes -= items[..<count].reduce(0) { $0 + $1.bytes }
    items.removeFirst(count)
  }

  // MARK: - Reading

  func relation(to position: LogPosition) -> Relation {
    guard position.index <= end.index else { return .ahead }
    let own = mark(at: position.index)
    if own.contradicts(position.mark) { return .differs }
    return own == position.mark && own != .unknown ? .same : .unknown
  }

  /// The first entry by which this member can recognise a history.
  var firstMarked: LogIndex? {
    guard base.mark == .unknown else { return base.index }
    return items.first { $0.end.mark != .unknown }?.batch.entries.first { !$0.data.isEmpty }?.index
  }

  func mark(at index: LogIndex) -> EntryMark {
    guard (base.index...end.index).contains(index) else { return .unknown }
    let (before, next) = surroundings(of: index)
    guard let next else { return before.mark }
    return before.mark.advanced(over: next.batch.entries.prefix(Int(index - before.index)))
  }

  /// The position after a batch. Returns nil inside a batch, where the revision is not known.
  func position(at index: LogIndex) -> LogPosition? {
    let position = surroundings(of: index).before
    return position.index == index && position.mark != .unknown ? position : nil
  }

  /// When the entry after `index` arrived, or the oldest entry if that one is gone.
  func arrival(after index: LogIndex) -> Instant? { surroundings(of: index).next?.arrival }

  /// The entries after `index`, in whole batches of about `limit` bytes in all, and where they end.
  /// They end early where their timing changes.
  ///
  /// - Precondition: `index` is at least the base's, and below the end's.
  func batches(after index: LogIndex, limit: Int) -> (
    batches: [AppliedBatch], end: LogPosition, timing: SegmentTiming
  ) {
    var size = 0
    var timing = items[firstItem(after: index)].timing
    let taken = items[firstItem(after: index)...].prefix { item in
      defer { size += item.bytes }
      return size < limit && item.timing.matches(timing)
    }
    var batches = taken.map(\.batch)
    let known = Int(index + 1 - batches[0].firstIndex)
    if known > 0 { batches[0].entries.removeFirst(known) }
    if timing.kind == .late,
      !batches.contains(where: { $0.entries.contains(where: \.affectsRestore) })
    {
      timing.kind = .idle
    }
    return (batches, taken[taken.endIndex - 1].end, timing)
  }

  /// The batch with the entry after `index`, and the position before that batch.
  private func surroundings(of index: LogIndex) -> (before: LogPosition, next: Item?) {
    let slot = firstItem(after: index)
    return (slot > 0 ? items[slot - 1].end : base, slot < items.count ? items[slot] : nil)
  }

  private func firstItem(after index: LogIndex) -> Int {
    items.firstIndex { $0.end.index > index } ?? items.count
  }
}

extension AppliedBatch {
  /// The memory of an entry besides its data: its slot in the batch, and the array's header.
  private static let entryOverhead = 80
  private static let batchOverhead = 152

  var memoryBytes: Int {
    entries.reduce(Self.batchOverhead) { $0 + $1.data.count + Self.entryOverhead }
  }
}
