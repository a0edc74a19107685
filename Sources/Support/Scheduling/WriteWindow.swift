public import ApusBase

/// How many bytes of writes may be proposed and not yet applied.
///
/// The window has two parts. One is the queue in front of the disks and the store. It is small and
/// fixed, because every other client waits behind it. The other holds the writes of two latencies,
/// as in BBR (Cardwell et al., 2016): writes that wait for a sync or cross the network delay nobody.
///
/// The latency is taken from the writes themselves, because only they show the disks of the quorum.
/// It must not include their own queue, or the window would grow without end.
///
/// It makes no probes, so under a steady load it notices only large changes in latency.
public struct WriteWindow: Sendable {
  /// The room for small writes behind a full window, and for each kind of urgent write.
  public static let reserveBytes = Limits.writeQueueBytes / Limits.sharesPerQueue

  private let queueBytes: Int
  /// False if the operator has set the size.
  private let adapts: Bool
  /// The fastest write since the last one that had the log to itself.
  private var fastest = Duration.zero
  /// Stands in for `fastest` when the disks or the route have become slow under a steady load. It
  /// rises when a write takes longer than the other entries can explain, and fades while writes queue.
  private var slowed = Duration.zero
  /// A round ends when a write that was admitted in it has been applied.
  private var round = (start: Instant.zero, longestSilence: Duration.zero)
  private var appliedAt = Instant.zero
  private var latencyBytes = 0
  /// A limit on the whole window, while its writes would otherwise miss their deadlines.
  private var timelyBytes: Int?

  /// - Parameter fixedBytes: the whole window, or nil to adapt it.
  public init(fixedBytes: Int?) {
    queueBytes = fixedBytes ?? Limits.writeQueueBytes
    adapts = fixedBytes == nil
  }

  public var bytes: Int { min(queueBytes + latencyBytes, timelyBytes ?? .max) }
  /// What one of several clients may have in flight.
  public var shareBytes: Int { max(1, queueBytes / Limits.sharesPerQueue) + latencyBytes }
  /// What small writes may have in flight although the window is full.
  public var smallBytes: Int { adapts ? min(Self.reserveBytes, bytes) : 0 }

  public var latency: Duration { max(fastest, slowed) }

  /// Whether all writes in flight have arrived within two latencies. The window then holds all that
  /// the links carry, so that a burst shares one sync of a slow disk, as in etcd.
  public func keepsUp(oldestWait: Duration) -> Bool {
    timelyBytes == nil && oldestWait < latency + latency
  }

  /// A sent write has run out of time, so the window may be too wide.
  public mutating func timedOut() { (slowed, latencyBytes) = (.zero, 0) }

  /// - Parameters:
  ///   - load: the fair cost of all that was in flight when the write was sent, its own included.
  ///   - passed: the fair cost of all members' entries that have been applied since then.
  ///   - timeout: the time that its client allowed in all.
  public mutating func applied(
    cost: Int, load: Int, passed: Int, admittedAt: Instant, timeout: @autoclosure () -> Duration,
    now: Instant
  ) {
    guard adapts, now > admittedAt else { return }
    let (took, own) = (now - admittedAt, max(cost, Limits.operationCost))
    if max(load, passed) == own || fastest == .zero || took < fastest { fastest = took }
    if now > appliedAt {
      round.longestSilence = max(round.longestSilence, now - max(appliedAt, admittedAt))
      appliedAt = now
    }
    guard admittedAt >= round.start else { return }
    let silence = exchange(&round, with: (now, .zero)).longestSilence

    slowed = took < min(slowed / 3, Limits.writeQueueTime) ? .zero : min(slowed, took)
    if took > slowed.scaled(by: 1.75) { slowed = slowed.scaled(by: 0.98) }
    // A window that has grown proves nothing, because a disk with little bandwidth is slow for it.
    if load - own < queueBytes * 3 / 2, passed < queueBytes * 4 {
      let rest =
        took - Limits.writeQueueTime.scaled(by: Double(max(load, passed)) / Double(queueBytes))
      slowed = rest > max(latency, Limits.writeQueueTime / 2) ? took : max(rest, slowed)
    }
    latencyBytes = Int(saturating: Double(2 * load) * (latency / took))

    // A slow sync returns its writes together, whatever their number. If they trickle out instead,
    // the store or a link is the limit, and nothing can refuse a write that is late in the window.
    let allowed = max(timeout() / 4, Limits.applyLagPatience) + fastest
    if took > allowed, silence * 16 < took {
      timelyBytes = max(1, Int(saturating: Double(load * cost / own) * (allowed / took)))
    } else if let bytes = timelyBytes, took < allowed / 2 || took < silence * 4 {
      timelyBytes = bytes < queueBytes ? 2 * bytes : nil
    }
  }
}
