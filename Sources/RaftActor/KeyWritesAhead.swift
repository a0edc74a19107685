import ApusBase

/// Counts the last committed entries that wait for this member's disk and change nothing but keys.
///
/// Followers commit without their leader's disk. Renewals of leases need not wait for what only changes keys.
struct KeyWritesAhead {
  private var lookedThrough: LogIndex = 0
  /// The last committed entry that was found to do something else.
  private var lastOther: LogIndex = 0

  /// Looks at each entry once at most.
  mutating func count(in log: RaftLog, commit: LogIndex, durable: LogIndex) -> UInt64 {
    let stored = min(commit, max(durable, log.baseIndex))
    let other = log.lastIndex(after: max(stored, lookedThrough), through: commit) {
      !InternalRequestEnvelope.changesOnlyKeys($0)
    }
    (lookedThrough, lastOther) = (commit, other ?? lastOther)
    return commit - max(stored, lastOther)
  }
}
