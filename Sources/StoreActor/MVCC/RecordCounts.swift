import ApusBase

/// How many records each revision has, so that a scan of the history notices a missing one.
///
/// Gaps in the revisions would not do: the last record of a transaction leaves none when it is lost,
/// and a salvaged store has gaps by right. Consecutive revisions with equal counts share one run.
struct RecordCounts: Sendable {
  private struct Run {
    var revisions: Range<Int64>
    let recordsEach: Int
  }

  /// Ascending.
  private var runs: [Run] = []
  /// The revision that may still get records.
  private var newest: (revision: Int64, records: Int) = (0, 0)

  /// Counts a record. Revisions must not descend.
  mutating func add(at revision: Int64) {
    guard revision != newest.revision else { return newest.records += 1 }
    let end = newest.revision + 1
    if let last = runs.last, last.revisions.upperBound == newest.revision,
      last.recordsEach == newest.records
    {
      runs[runs.count - 1].revisions = last.revisions.lowerBound..<end
    } else {
      runs.append(Run(revisions: newest.revision..<end, recordsEach: newest.records))
    }
    newest = (revision, 1)
  }

  func count(in revisions: Range<Int64>) -> Int {
    var count = revisions.contains(newest.revision) ? newest.records : 0
    for run in runs[firstRun(reaching: revisions.lowerBound)...] {
      guard run.revisions.lowerBound < revisions.upperBound else { break }
      count += run.revisions.clamped(to: revisions).count * run.recordsEach
    }
    return count
  }

  /// Frees the memory for revisions that will not be asked for again.
  mutating func forget(before revision: Int64) { runs.removeFirst(firstRun(reaching: revision)) }

  private func firstRun(reaching revision: Int64) -> Int {
    runs.indices.partitionPoint { runs[$0].revisions.upperBound <= revision }
  }
}
