/// What a ``LogWriter`` needs from the rest of the member. Called on the thread that writes the
/// WAL.
public protocol LogHost: AnyObject, Sendable {
  /// Everything up to this batch is durable.
  func persisted(_ sequence: UInt64)
  /// The WAL can no longer be written, so the member must exit.
  func failed(_ error: WALError)
  /// The WAL's disk is full and `waiting` bytes are buffered, or it is nearly full if `waiting` is
  /// 0. The host must call ``LogWriter/retry()`` after a delay.
  func lacksRoom(waiting: Int, _ error: WALError)
  /// Answers ``LogWriter/read(_:)``. No entries means that their segment has been removed.
  func entriesRead(_ result: Result<[Entry], WALError>, for request: EntryRequest)
  /// Whether this much disk space may be used beyond `--max-wals`, for a follower that catches up.
  func mayRetain(bytes: Int) -> Bool
  func measured(_ measure: LogMeasure)
}

/// Facts for the metrics.
public enum LogMeasure: Sendable {
  case wrote(bytes: Int, took: Duration)
  case synced(took: Duration)
  /// A snapshot record was encoded, written and synced.
  case marked(encoding: Duration, saving: Duration)
}
