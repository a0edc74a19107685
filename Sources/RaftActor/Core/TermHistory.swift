import ApusBase

/// The terms of entries that have left memory and may be read back from the WAL.
///
/// An index and a term identify an entry (Raft, section 5.3). So the terms tell which WAL records
/// are valid, and which were overwritten by a later leader. The history begins where the Raft log
/// began at startup, or at the last received snapshot: older WAL records need not lead to the
/// store's content, for example in a restored data directory.
struct TermHistory: Sendable {
  /// Ascending and never empty. Each run lasts until the next one, and the last until `lastIndex`.
  private var runs: [(first: LogIndex, term: Term)]
  private var lastIndex: LogIndex

  init(index: LogIndex, term: Term) {
    runs = [(index, term)]
    lastIndex = index
  }

  func term(at index: LogIndex) -> Term? {
    index <= lastIndex ? runs.last { $0.first <= index }?.term : nil
  }

  /// The last index at or below `index` that may have a term of at most `term`.
  func lastIndex(atOrBelow index: LogIndex, termAtMost term: Term) -> LogIndex {
    guard let later = runs.first(where: { $0.term > term }) else { return index }
    return min(index, max(later.first, 1) - 1)
  }

  mutating func append(term: Term) {
    lastIndex += 1
    if term != runs[runs.count - 1].term { runs.append((lastIndex, term)) }
  }

  /// The last index is always kept.
  mutating func forget(before index: LogIndex) {
    let first = min(index, lastIndex)
    guard let kept = runs.lastIndex(where: { $0.first <= first }) else { return }
    runs.removeFirst(kept)
    runs[0].first = first
  }
}
