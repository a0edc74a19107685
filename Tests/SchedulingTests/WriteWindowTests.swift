import ApusBase
import ApusScheduling
import Testing

/// A client with unlimited demand writes through a link and a disk of fixed speed.
struct WriteWindowTests {
  private static let writeBytes = 64 << 10
  private static let bytesPerSecond = 100e6

  /// - Returns: the bytes per second and the worst latency in the last of 12 seconds.
  private func run(
    fixedBytes: Int? = nil, roundTrip: (_ second: Int) -> Duration
  ) -> (rate: Double, latency: Duration) {
    var window = WriteWindow(fixedBytes: fixedBytes, latencyMax: .milliseconds(500))
    var inFlight = FirstInFirstOut<(admitted: Instant, applied: Instant)>()
    var (diskIsFree, rate, latency) = (Instant.zero, 0.0, Duration.zero)
    for millisecond in 0..<12_000 {
      let (now, distance) = (
        Instant.zero + .milliseconds(millisecond), roundTrip(millisecond / 1000)
      )
      if millisecond.isMultiple(of: 100) { window.measured(roundTrip: distance, now: now) }
      while let write = inFlight.first, write.applied <= now {
        _ = inFlight.popFirst()
        window.applied(cost: Self.writeBytes, took: now - write.admitted, now: now)
        guard millisecond >= 11_000 else { continue }
        rate += Double(Self.writeBytes)
        latency = max(latency, now - write.admitted)
      }
      while inFlight.count * Self.writeBytes < window.queueBytes + window.networkBytes(now: now) {
        diskIsFree = max(diskIsFree, now) + .seconds(Double(Self.writeBytes) / Self.bytesPerSecond)
        inFlight.append((now, diskIsFree + distance))
      }
    }
    return (rate, latency)
  }

  @Test(arguments: [0, 2, 20, 60, 300])
  func theDiskIsKeptBusyAndLatencyIsBounded(milliseconds: Int) {
    let (rate, latency) = run { _ in .milliseconds(milliseconds) }
    #expect(rate > 0.95 * Self.bytesPerSecond)
    // The fixed queue takes 21 ms at this speed.
    #expect(latency < .milliseconds(2 * milliseconds + 30))
  }

  @Test func itFollowsTheRouteInBothDirections() {
    #expect(run { .milliseconds($0 < 4 ? 1 : 100) }.rate > 0.95 * Self.bytesPerSecond)
    #expect(run { .milliseconds($0 < 4 ? 100 : 1) }.latency < .milliseconds(32))
  }

  @Test func responsesInBatchesDoNotWidenIt() {
    var window = WriteWindow(fixedBytes: nil, latencyMax: .milliseconds(500))
    window.measured(roundTrip: .milliseconds(1), now: .zero)
    for batch in 0..<100 {
      let now = Instant.zero + .milliseconds(20 * batch)
      window.applied(cost: 2_000_000, took: .milliseconds(batch == 0 ? 1 : 20), now: now)
      // 100 MB/s for 2 ms.
      #expect(window.networkBytes(now: now) <= 200_000)
    }
  }

  @Test func aFixedWindowStaysFixed() {
    #expect(run(fixedBytes: 1 << 20) { _ in .milliseconds(100) }.rate < 11e6)
  }
}
