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
  private var unloaded = UnloadedLatency()
  /// From admission until the write is applied.
  public private(set) var serviceTime = ServiceTime()
  /// What was applied in the current round of `serviceTime`.
  private var roundCost = 0
  /// Set while a whole window would take so long that its writes would miss their deadlines.
  private var timelyBytes: Int?
  private var lastDelayedAt = Instant.zero
  /// When the last probe ended, and the empty window was filled again.
  private var probedAt = Instant.never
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

  /// A limit on the whole window, while it is drained for a measurement or takes too long.
  public var reducedBytes: Int? { unloaded.isProbing ? 1 : timelyBytes }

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
    shortestRoundTrip = min(current, roundTrips.previous ?? current)
    updateSample()
  }

  /// The route to a quorum has changed with the leader, so the next measurement counts alone.
  public mutating func forgetRoundTrips() { roundTrips = (nil, nil) }

  /// - Parameters:
  ///   - isDelayingWrites: whether any write has been queued since the last tick.
  ///   - index: of the last entry that was applied.
  public mutating func tick(isDelayingWrites: Bool, index: UInt64, now: Instant) {
    guard adapts else { return }
    if isDelayingWrites { lastDelayedAt = now }
    if now >= lastDelayedAt + Self.period { timelyBytes = nil }
    let latency = min(max(shortestRoundTrip, unloaded.confirmed), latencyMax)
    unloaded.tick(
      isDelayingWrites: isDelayingWrites, index: index,
      interval: max(Limits.probeIntervalMin, latency * Limits.latenciesBetweenProbes),
      now: now)
  }

  /// Records a write that was applied.
  ///
  /// - Parameters:
  ///   - timeout: the time that its client allowed in all.
  ///   - wasAlone: whether the window was reduced and empty when the write was admitted.
  ///   - index: of the last entry that was applied.
  public mutating func applied(
    cost: Int, admittedAt: Instant, timeout: @autoclosure () -> Duration, wasAlone: Bool,
    index: UInt64, now: Instant
  ) {
    roundCost += cost
    // A write that had the window to itself says nothing about the time that a full one takes.
    if admittedAt >= serviceTime.roundStart, !wasAlone || !unloaded.isProbing,
      admittedAt != probedAt || unloaded.isProbing
    {
      endRound(admittedAt, timeout: timeout(), now: now)
    }
    guard adapts else { return }
    let (took, wasProbing) = (now - admittedAt, unloaded.isProbing)
    if unloaded.applied(took: took, wasAlone: wasAlone, index: index, now: now) { updateSample() }
    guard !wasProbing else {
      if !unloaded.isProbing { (probedAt, roundCost) = (now, 0) }
      // A probe lowers the delivery rate, so the earlier rate stands until the window is full again.
      let end = now + took + sample.length
      return delivered = (0, max(delivered.current, delivered.previous), end, end + sample.length)
    }
    if now >= delivered.end {
      let previous = now < delivered.validUntil ? delivered.current : 0
      delivered = (0, previous, now + sample.length, now + sample.length * 2)
    }
    delivered.current += max(cost, Limits.operationCost)
  }

  /// Writes that are slow to apply can miss their deadlines inside the window, where nothing can
  /// refuse them any more. The window then holds only what is applied in a quarter of their time.
  private mutating func endRound(_ admittedAt: Instant, timeout: Duration, now: Instant) {
    let cost = exchange(&roundCost, with: 0)
    serviceTime.finished(begunAt: admittedAt, now: now)
    guard timelyBytes != nil || serviceTime.estimate > Limits.windowDelayMin,
      adapts, now > admittedAt
    else { return }
    let allowed = max(timeout / 4, Limits.windowDelayMin) + (unloaded.estimate ?? .zero) * 2
    guard timelyBytes != nil || serviceTime.estimate > allowed else { return }
    // What was applied during a round was in the window together. A quick round may not have filled
    // the window, so it never shrinks it.
    let factor = min(allowed / (now - admittedAt), 2)
    timelyBytes = max(Int(Double(cost) * factor), factor < 1 ? 1 : timelyBytes ?? 1)
    if factor < 1 { lastDelayedAt = now }
  }

  private var unloadedLatency: Duration {
    min(max(shortestRoundTrip, unloaded.estimate ?? .zero), latencyMax)
  }

  private mutating func updateSample() {
    let span = unloadedLatency * 2
    let length = max(span, Self.sampleMin)
    sample = (length, span / length)
  }
}
