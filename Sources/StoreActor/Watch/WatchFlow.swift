import ApusBase
import ApusScheduling

/// How far a stream's output has got, in bytes since it was opened.
struct WatchFlow {
  /// After this long without progress, a compaction no longer waits for the stream.
  static let patience = Duration.seconds(Limits.slowClientSeconds)

  var delivered = 0
  var lastReceipt = 0
  var sent = 0
  /// While the window is full: since when the client has taken nothing.
  var idleSince: Instant?

  var unsentBytes: Int { delivered - sent }
}
