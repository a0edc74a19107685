import ApusBase
import ApusScheduling
import Testing

/// A client with unlimited demand writes through a link and a disk of fixed speed.
struct WriteWindowTests {
  private static let writeBytes = 64 << 10
  private static let bytesPerSecond = 100e6

  /// - Returns: the bytes per second and the worst latency in the last 10 of 30 seconds.
  private func run(
    fixedBytes: Int? = nil, members: Int = 1, bytesPerSecond: Double = Self.bytesPerSecond,
    sync: (_ second: Int) -> Duration = { _ in .zero }, roundTrip: (_ second: Int) -> Duration
  ) -> (rate: Double, latency: Duration) {
    let window = WriteWindow(fixedBytes: fixedBytes, latencyMax: .milliseconds(500))
    var windows = Array(repeating: (window: window, used: 0), count: members)
    var log = FirstInFirstOut<(member: Int, admitted: Instant, applied: Instant, isAlone: Bool)>()
    var (diskIsFree, rate, latency, index) = (Instant.zero, 0.0, Duration.zero, UInt64(0))
    for millisecond in 0..<30_000 {
      let (now, second) = (Instant.zero + .milliseconds(millisecond), millisecond / 1000)
      while let write = log.first, write.applied <= now {
        _ = log.popFirst()
        index += 1
        windows[write.member].used -= Self.writeBytes
        windows[write.member].window.applied(
          cost: Self.writeBytes, admittedAt: write.admitted, timeout: .seconds(2),
          wasAlone: write.isAlone, index: index, now: now)
        guard second >= 20 else { continue }
        rate += Double(Self.writeBytes) / 10
        latency = max(latency, now - write.admitted)
      }
      for member in windows.indices {
        var (window, used) = windows[member]
        if millisecond.isMultiple(of: 100) {
          window.measured(roundTrip: roundTrip(second), now: now)
          window.tick(isDelayingWrites: true, index: index, now: now)
        }
        while used
          < min(window.queueBytes + window.networkBytes(now: now), window.reducedBytes ?? .max)
        {
          diskIsFree = max(diskIsFree, now) + .seconds(Double(Self.writeBytes) / bytesPerSecond)
          log.append(
            (
              member, now, diskIsFree + roundTrip(second) + sync(second),
              used == 0 && window.reducedBytes != nil
            ))
          used += Self.writeBytes
        }
        windows[member] = (window, used)
      }
    }
    return (rate, latency)
  }

  @Test(arguments: [0, 2, 20, 60, 300])
  func theDiskIsKeptBusyAndLatencyIsBounded(milliseconds: Int) {
    let (rate, latency) = run { _ in .milliseconds(milliseconds) }
    #expect(rate > 0.9 * Self.bytesPerSecond)
    // The fixed queue takes 21 ms at this speed. After a probe, a whole window arrives at once.
    #expect(latency < .milliseconds(3 * milliseconds + 30))
  }

  @Test func itFollowsTheRouteInBothDirections() {
    #expect(run { .milliseconds($0 < 4 ? 1 : 100) }.rate > 0.9 * Self.bytesPerSecond)
    #expect(run { .milliseconds($0 < 4 ? 100 : 1) }.latency < .milliseconds(32))
  }

  @Test(arguments: [1, 3]) func itFollowsTheDisksInBothDirections(members: Int) {
    let slowed = run(
      members: members, sync: { .milliseconds($0 < 4 ? 0 : 200) }, roundTrip: { _ in .zero })
    #expect(slowed.rate > 0.9 * Self.bytesPerSecond)
    let healed = run(
      members: members, sync: { .milliseconds($0 < 4 ? 100 : 0) }, roundTrip: { _ in .zero })
    #expect(healed.latency < .milliseconds(60 * members))
  }

  @Test(arguments: [2, 3, 5]) func membersDoNotTakeEachOthersQueuesForASlowDisk(members: Int) {
    let (rate, latency) = run(members: members) { _ in .milliseconds(1) }
    #expect(rate > 0.9 * Self.bytesPerSecond)
    #expect(latency < .milliseconds(60 * members))
  }

  /// The fixed queue alone would take longer than the writes may.
  @Test func itShrinksWhenWritesWouldMissTheirDeadlinesInIt() {
    let (rate, latency) = run(bytesPerSecond: 1e6) { _ in .zero }
    #expect(rate > 0.9e6)
    #expect(latency < .seconds(1))
  }

  @Test func responsesInBatchesDoNotWidenIt() {
    var window = WriteWindow(fixedBytes: nil, latencyMax: .milliseconds(500))
    window.measured(roundTrip: .milliseconds(1), now: .zero)
    for batch in 0..<100 {
      let now = Instant.zero + .milliseconds(20 * batch + 20)
      window.applied(
        cost: 2_000_000, admittedAt: now - .milliseconds(batch == 0 ? 1 : 20), timeout: .seconds(7),
        wasAlone: false, index: 0, now: now)
      // 100 MB/s for 2 ms.
      #expect(window.networkBytes(now: now) <= 200_000)
    }
  }

  @Test func aFixedWindowStaysFixed() {
    #expect(run(fixedBytes: 1 << 20) { _ in .milliseconds(100) }.rate < 11e6)
  }
}
