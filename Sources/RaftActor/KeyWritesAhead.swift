import ApusBase

/// Counts the newest committed entries that are not yet durable locally and that change only keys.
///
/// Entries can be committed by the followers before the leader has synced them. A lease keepalive
/// need not wait for such entries if they change only keys.
struct KeyWritesAhead {
  private var lookedThrough: LogIndex = 0
  /// The index of the last committed entry that was found to change more than keys.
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
