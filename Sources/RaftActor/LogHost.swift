/// The member around a ``LogWriter``. Called on the thread that writes the log.
public protocol LogHost: AnyObject, Sendable {
  /// Everything up to this batch is durable.
  func persisted(_ sequence: UInt64)
  /// The log can no longer be written: the member must end.
  func failed(_ error: WALError)
  /// The disk has no room for the log: soon, or for so many bytes that wait already. Then
  /// ``LogWriter/retry()`` is to be called in a while.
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
  /// A snapshot's mark was encoded, and written durably.
  case marked(encoding: Duration, saving: Duration)
}
