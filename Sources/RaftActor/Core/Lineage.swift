public import ApusBase

/// The identity of a history: where each recent term of a Raft log began, and with which request.
///
/// Cluster IDs, indexes and terms all repeat after a restore, a forced start or a return to an older
/// copy of a disk. A request does not, because its ID holds a member and a time. So two lineages show
/// whether one log continues the other, long after the entries themselves were deleted.
public struct Lineage: Codable, Equatable, Sendable {
  /// How one log relates to another. The cases go from the best to the worst.
  public enum Coverage: Comparable, Sendable {
    /// It holds every entry of the other.
    case complete
    /// It is further on, but does not reach back to the other's last entry.
    case unknown
    /// It ends earlier, and agrees as far as both are known.
    case behind
    /// The two have different entries at the same index.
    case conflict
  }

  /// The entries of one term.
  private struct Run: Codable, Equatable {
    var first: LogIndex
    var term: Term
    /// A leader begins with an empty entry, and a forced start with a membership change.
    var isForced = false
    /// The checksum of the entry after `first`; 0 while there is none.
    var mark: UInt32 = 0
  }

  /// Every commit of the store writes the lineage, so it is kept small.
  public static let termsMax = 160

  /// The last entry.
  public private(set) var index: LogIndex
  /// Oldest first. The first run may begin in the middle of its term.
  private var runs: [Run]

  /// The lineage of a log of which only the last position is known.
  public init(index: LogIndex = 0, term: Term = 0) {
    self.index = index
    runs = term == 0 ? [] : [Run(first: index, term: term)]
  }

  public var term: Term { runs.last?.term ?? 0 }

  /// - Parameter entry: the one after ``index``.
  public mutating func follow(_ entry: Entry) {
    index = entry.index
    if let run = runs.last, run.term == entry.term {
      // Each founder writes the entries of the first term itself, and their bytes may differ.
      guard index == run.first + 1, run.term > Term.founding else { return }
      runs[runs.count - 1].mark = max(1, CRC32C.extend(0, entry.data))
    } else {
      if runs.count >= Self.termsMax { runs.removeFirst() }
      runs.append(Run(first: index, term: entry.term, isForced: entry.kind != .normal))
    }
  }

  /// Skips the entries up to ``index``.
  public func following(_ entries: [Entry], through last: LogIndex = .max) -> Lineage {
    var lineage = self
    for entry in entries where entry.index == lineage.index + 1 && entry.index <= last {
      lineage.follow(entry)
    }
    return lineage
  }

  /// The lineage of the entries up to `last`.
  public func prefix(through last: LogIndex) -> Lineage {
    guard last < index else { return self }
    var lineage = self
    lineage.index = last
    while lineage.runs.last?.first ?? 0 > last { lineage.runs.removeLast() }
    if lineage.runs.last?.first == last { lineage.runs[lineage.runs.count - 1].mark = 0 }
    return lineage
  }

  // MARK: - Comparing

  public func coverage(of other: Lineage) -> Coverage {
    if conflicts(with: other) { return .conflict }
    if index < other.index { return .behind }
    guard other.index > 0 else { return .complete }
    return runs.contains { $0.term == other.term && $0.first <= other.index } ? .complete : .unknown
  }

  public func conflicts(with other: Lineage) -> Bool {
    guard index >= other.index else { return other.conflicts(with: self) }
    let shared = runs.prefix { $0.first <= other.index }
    // Terms never decrease along a log.
    guard !shared.isEmpty else { return runs.first.map { $0.term < other.term } ?? false }
    return zip(shared.indices.reversed(), other.runs.indices.reversed()).contains {
      slot, otherSlot in
      let (own, theirs) = (runs[slot], other.runs[otherSlot])
      if own.term != theirs.term { return true }
      if own.first != theirs.first { return (own.first > theirs.first ? slot : otherSlot) > 0 }
      if slot > 0, otherSlot > 0, own.isForced != theirs.isForced { return true }
      return own.mark != theirs.mark && own.mark != 0 && theirs.mark != 0
    }
  }

  /// Whether `--force-new-cluster` has continued the log after this entry. It may then lack writes
  /// that a quorum has acknowledged.
  public func wasForced(after index: LogIndex) -> Bool {
    runs.contains { $0.isForced && $0.first > index && $0.term > Term.founding }
  }

  // MARK: - In the store

  /// See docs/formats/store.md.
  public var encoded: Bytes {
    let words = runs.flatMap { [$0.first, $0.term, ($0.isForced ? 1 << 32 : 0) | UInt64($0.mark)] }
    return ([index] + words).flatMap(\.bigEndianBytes)
  }

  /// The lineage of a store that ends at this position.
  ///
  /// etcd carries `stored` along without updating it, so it counts only if it ends where the store does.
  public init(stored: Bytes?, index: LogIndex, term: Term) {
    self.init(index: index, term: term)
    guard let stored, stored.count % 24 == 8 else { return }
    let words = stored.bigEndianWords
    let runs = stride(from: 1, to: words.count, by: 3).map {
      Run(
        first: words[$0], term: words[$0 + 1], isForced: words[$0 + 2] >> 32 != 0,
        mark: UInt32(truncatingIfNeeded: words[$0 + 2]))
    }
    if words[0] == index, runs.last?.term == term { self.runs = runs }
  }
}

extension Term {
  /// The term of the entries that a bootstrap or a restore writes. Leaders have later terms.
  public static let founding: UInt64 = 1
}
