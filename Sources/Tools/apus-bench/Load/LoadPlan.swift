// How a load is put on servers, apart from what its requests say.

import ApusBase

/// Where the calls go, how many at a time, how fast, for how long.
struct LoadPlan: Sendable {
  var target: LoadTarget
  var connections: Int
  var streams: Int
  var workers: Int
  /// Calls per second by the clock; 0 sends the next one when the last was answered.
  var rate: Double
  var warmUp: Duration
  var duration: Duration
  /// Ends after so many calls; 0 for no such end.
  var total: Int
  /// Calls due within one tick of a fixed rate are sent together.
  var tick = Duration.milliseconds(1)
  var connectTimeout = Duration.seconds(10)
}

/// What came of it.
struct LoadResult: Sendable {
  var latencies: [Method: Latencies] = [:]
  /// Of these, calls that were answered before the end. With a fixed rate, later answers count for
  /// the times too, but not for what was done per second.
  var inTime: [Method: Int] = [:]
  var errors: [String: Int] = [:]
  /// Calls that had no answer some seconds after the end.
  var unanswered = 0
  /// Calls that have ended, well or not, and bytes of messages in their answers; those of the
  /// warm-up too.
  var ended = 0
  var receivedBytes = 0
  var elapsed = Duration.zero
  var wasInterrupted = false

  mutating func add(_ other: LoadResult) {
    for (method, more) in other.latencies { latencies[method, default: Latencies()].add(more) }
    for (method, count) in other.inTime { inTime[method, default: 0] += count }
    for (text, count) in other.errors { errors[text, default: 0] += count }
    unanswered += other.unanswered
    ended += other.ended
    wasInterrupted = wasInterrupted || other.wasInterrupted
    receivedBytes += other.receivedBytes
    elapsed = max(elapsed, other.elapsed)
  }
}
