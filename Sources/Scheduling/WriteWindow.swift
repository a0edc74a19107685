public import ApusBase

/// How many bytes of writes may be proposed and not yet applied.
///
/// The window has two parts. One is the queue in front of the disks and the store. It is small and
/// fixed, because every other client waits behind it. The other is the bandwidth-delay product:
/// writes that are crossing the network delay nobody, and any fixed limit on them would cap
/// throughput at one window per round trip.
///
/// As in BBR (Cardwell et al., 2016), the second part is the delivery rate times twice the
/// unloaded latency. The window therefore grows only while latency stays below twice that.
public struct WriteWindow: Sendable {
  /// Round trips are remembered for one to two such periods. A longer route, for example after the
  /// nearest follower has failed, takes that long to be noticed.
  private static let period: Duration = .seconds(2)
  /// Responses come in batches, so a shorter sample would show a batch instead of the rate.
  private static let sampleMin: Duration = .milliseconds(100)

  public let queueBytes: Int
  /// False if the operator has set the size.
  public let adapts: Bool
  private let latencyMax: Duration

  /// The shortest round trips to a quorum in the current period and in the one before.
  private var roundTrips = (current: Duration?.none, previous: Duration?.none)
  private var periodEnd = Instant.zero
  /// The lower of those two, as of the last measurement.
  private var shortestRoundTrip = Duration.zero
  /// The fastest write so far, which shows the latency of the disks.
  private var fastestWrite: Duration?
  private var delivered = (current: 0, previous: 0, end: Instant.zero, validUntil: Instant.zero)
  /// The length of one sample of `delivered`, and twice the unloaded latency as a part of it.
  private var sample = (length: Self.sampleMin, part: 0.0)

  /// - Parameters:
  ///   - fixedBytes: the whole window, or nil to adapt it.
  ///   - latencyMax: a longer round trip is taken to be queueing rather than distance.
  public init(fixedBytes: Int?, latencyMax: Duration) {
    queueBytes = fixedBytes ?? Limits.writeQueueBytes
    adapts = fixedBytes == nil
    self.latencyMax = latencyMax
  }

  /// The part of the window that is added to ``queueBytes``.
  public func networkBytes(now: Instant) -> Int {
    guard now < delivered.validUntil else { return 0 }
    return Int(Double(max(delivered.current, delivered.previous)) * sample.part)
  }

  /// Records a round trip to a quorum that did not wait behind the log. The latency of the writes
  /// themselves cannot serve: it includes their own queue, so the window would grow without end.
  public mutating func measured(roundTrip: Duration, now: Instant) {
    if now >= periodEnd { (roundTrips, periodEnd) = ((nil, roundTrips.current), now + Self.period) }
    let current = min(roundTrips.current ?? roundTrip, roundTrip)
    roundTrips.current = current
    let shortest = min(current, roundTrips.previous ?? current)
    // On a much shorter route the fastest write is out of date, and no write would show that, because
    // the window keeps a busy member's latency above it.
    let gain = shortestRoundTrip - shortest
    if let fastest = fastestWrite, gain > fastest / 2 { fastestWrite = max(.zero, fastest - gain) }
    shortestRoundTrip = shortest
    updateSample()
  }

  /// The route to a quorum has changed with the leader, so the next measurement counts alone.
  public mutating func forgetRoundTrips() { roundTrips = (nil, nil) }

  /// Records a write that was applied `took` after it was admitted.
  public mutating func applied(cost: Int, took: Duration, now: Instant) {
    guard adapts else { return }
    if fastestWrite.map({ took < $0 }) ?? true {
      fastestWrite = took
      updateSample()
    }
    if now >= delivered.end {
      let previous = now < delivered.validUntil ? delivered.current : 0
      delivered = (0, previous, now + sample.length, now + sample.length * 2)
    }
    delivered.current += cost
  }

  private mutating func updateSample() {
    let span = min(max(shortestRoundTrip, fastestWrite ?? .zero), latencyMax) * 2
    let length = max(span, Self.sampleMin)
    sample = (length, span / length)
  }
}
