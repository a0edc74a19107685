import ApusBase

/// How long a write takes when no other is ahead of it.
///
/// A faster write lowers the estimate at once. A slower one proves nothing, because it may have
/// waited behind others. So while the window delays writes, it is drained now and then and one write
/// is timed alone, like ProbeRTT in BBR (Cardwell et al., 2016).
///
/// All members and threads feed one log, and each would take the queues of the others for a slow
/// disk. They therefore probe together, when the applied index passes a multiple of a power of two.
struct UnloadedLatency: Sendable {
  private struct Probe {
    var fastest: Duration
    /// It is given up then, because a lost write never drains.
    let until: Instant
    /// The first lone write waits for the windows of other members, and the second finds the log empty.
    var loneWritesLeft = 2
  }

  /// Twice what draining the window and the two lone writes can take.
  private static let latenciesPerProbeMax = 6

  private(set) var estimate: Duration?
  /// The lower of the last two probes, or a faster write. Only this spaces the probes out, so that a
  /// single bad measurement is soon corrected.
  private(set) var confirmed = Duration.zero
  /// What the last probe found, if writes have been delayed ever since.
  private var lastResult: Duration?
  private var period: (start: Instant, index: UInt64)?
  private var probeIndex = UInt64.max
  private var probe: Probe?

  var isProbing: Bool { probe != nil }

  /// - Parameter interval: the least time from one probe to the next, on average.
  mutating func tick(isDelayingWrites: Bool, index: UInt64, interval: Duration, now: Instant) {
    guard isDelayingWrites else {
      return (period, probeIndex, probe, lastResult) = (nil, .max, nil, nil)
    }
    if let until = probe?.until, now >= until { probe = nil }
    if let period {
      guard now - period.start >= interval else { return }
      let shift = UInt64.bitWidth - (index - min(index, period.index)).leadingZeroBitCount
      // A multiple that has just passed is still due: this member's next write starts the probe.
      if probeIndex > index { probeIndex = ((index >> shift) + 1) << shift }
    }
    period = (now, index)
  }

  /// - Returns: whether the estimate has changed.
  mutating func applied(took: Duration, wasAlone: Bool, index: UInt64, now: Instant) -> Bool {
    if var current = probe {
      current.fastest = min(current.fastest, took)
      if wasAlone { current.loneWritesLeft -= 1 }
      guard current.loneWritesLeft > 0 else {
        finish(with: current.fastest)
        return true
      }
      probe = current
    } else if index >= probeIndex {
      probe = Probe(fastest: took, until: now + took * Self.latenciesPerProbeMax)
    }
    if index >= probeIndex { probeIndex = .max }
    if let estimate, estimate <= took { return false }
    (estimate, confirmed) = (took, min(confirmed, took))
    return true
  }

  /// Members may choose neighbouring powers of two. Then only every other probe is a common one, so
  /// the lower of two results counts.
  private mutating func finish(with result: Duration) {
    confirmed = min(result, lastResult ?? estimate ?? result)
    (estimate, lastResult, probe) = (min(result, lastResult ?? result), result, nil)
  }
}
