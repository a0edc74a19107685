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
    let window = WriteWindow(fixedBytes: fixedBytes)
    var windows = Array(repeating: (window: window, used: 0), count: members)
    var log = FirstInFirstOut<
      (member: Int, admitted: Instant, applied: Instant, load: Int, passed: Int)
    >()
    var (diskIsFree, rate, latency) = (Instant.zero, 0.0, Duration.zero)
    for millisecond in 0..<30_000 {
      let (now, second) = (Instant.zero + .milliseconds(millisecond), millisecond / 1000)
      while let write = log.first, write.applied <= now {
        _ = log.popFirst()
        windows[write.member].used -= Self.writeBytes
        windows[write.member].window.applied(
          cost: Self.writeBytes, load: write.load, passed: write.passed, admittedAt: write.admitted,
          timeout: .seconds(2), now: now)
        guard second >= 20 else { continue }
        rate += Double(Self.writeBytes) / 10
        latency = max(latency, now - write.admitted)
      }
      for member in windows.indices {
        let room = windows[member].window.bytes - windows[member].used
        let count = max(0, room + Self.writeBytes - 1) / Self.writeBytes
        windows[member].used += count * Self.writeBytes
        for _ in 0..<count {
          diskIsFree = max(diskIsFree, now) + .seconds(Double(Self.writeBytes) / bytesPerSecond)
          let applied = diskIsFree + roundTrip(second) + sync(second)
          log.append(
            (member, now, applied, windows[member].used, (log.count + 1) * Self.writeBytes))
        }
      }
    }
    return (rate, latency)
  }

  @Test(arguments: [0, 2, 20, 60, 300])
  func theDiskIsKeptBusyAndLatencyIsBounded(milliseconds: Int) {
    let (rate, latency) = run { _ in .milliseconds(milliseconds) }
    #expect(rate > 0.9 * Self.bytesPerSecond)
    // The fixed queue takes 21 ms at this speed.
    #expect(latency < .milliseconds(3 * milliseconds + 30))
  }

  @Test(arguments: [1, 3]) func itGrowsWhenCommitsBecomeSlowUnderLoad(members: Int) {
    let slowed = run(
      members: members, sync: { .milliseconds($0 < 4 ? 0 : 400) }, roundTrip: { _ in .zero })
    #expect(slowed.rate > 0.9 * Self.bytesPerSecond)
  }

  @Test(arguments: [1, 3]) func itShrinksAgainAfterASlowSpell(members: Int) {
    let healed = run(
      members: members, sync: { .milliseconds($0 == 2 ? 400 : 0) }, roundTrip: { _ in .zero })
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

  @Test func aDiskWithLittleBandwidthIsNotTakenForSlowSyncs() {
    var (window, now) = (WriteWindow(fixedBytes: nil), Instant.zero)
    for round in 0..<200 {
      let (load, start) = (round == 0 ? Self.writeBytes : window.bytes, now)
      now = now + .seconds(Double(load) / 5e6)
      window.applied(
        cost: Self.writeBytes, load: load, passed: load, admittedAt: start, timeout: .seconds(7),
        now: now)
      #expect(now - start < .seconds(2))
    }
  }

  @Test func aDiskThatStaysSlowIsNotForgotten() {
    var (window, now) = (WriteWindow(fixedBytes: nil), Instant.zero)
    for round in 0..<200 {
      let (load, start) = (min(8 << 20, window.bytes), now)
      now = now + .milliseconds(round == 0 ? 2 : 1_000)
      window.applied(
        cost: Self.writeBytes, load: round == 0 ? Self.writeBytes : load, passed: 0,
        admittedAt: start, timeout: .seconds(7), now: now)
      #expect(round < 3 || load == 8 << 20)
    }
  }

  @Test func responsesInBatchesDoNotWidenIt() {
    var window = WriteWindow(fixedBytes: nil)
    for batch in 0..<100 {
      let now = Instant.zero + .milliseconds(20 * batch + 20)
      window.applied(
        cost: 2_000, load: batch == 0 ? 2_048 : 2_000_000, passed: 0,
        admittedAt: now - .milliseconds(batch == 0 ? 1 : 20), timeout: .seconds(7), now: now)
      // 100 MB/s for 2 ms.
      #expect(window.bytes <= Limits.writeQueueBytes + 200_000)
    }
  }

  @Test func aFixedWindowStaysFixed() {
    #expect(run(fixedBytes: 1 << 20) { _ in .milliseconds(100) }.rate < 11e6)
  }
}
