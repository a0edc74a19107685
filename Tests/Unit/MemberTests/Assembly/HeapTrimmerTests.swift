import Testing

@testable import ApusMember

/// When free memory of the heap goes back to the system.
struct HeapTrimmerTests {
  private static let large = 8 * TrimMoment.growthBytes

  /// Asks once per second; a busy second takes all of a processor.
  private func seconds(
    _ moment: inout TrimMoment, _ count: Int, ownBytes: Int, isBusy: Bool, _ time: inout UInt64
  ) -> [Int] {
    (1...count).filter { _ in
      time += isBusy ? 1_000_000_000 : 1_000_000
      return moment.isNow(ownBytes: ownBytes, processorTime: .nanoseconds(time))
    }
  }

  @Test func aBusyMemberNearItsLimitTrimsWheneverItHasGrown() {
    var moment = TrimMoment(limitBytes: 1000 << 20)
    var used = Duration.zero
    func isDue(atMiB size: Int) -> Bool {
      used += .seconds(1)
      return moment.isNow(ownBytes: size << 20, processorTime: used)
    }
    #expect([100, 500, 501].map(isDue) == [false, false, true])
    moment.trimmed(to: 600 << 20)
    #expect([600, 620, 640].map(isDue) == [false, false, true])
  }

  @Test func afterAPeakInTheFirstCalmSecond() {
    var (moment, time) = (TrimMoment(), UInt64(0))
    #expect(seconds(&moment, 3, ownBytes: 1 << 20, isBusy: false, &time).isEmpty)
    #expect(seconds(&moment, 30, ownBytes: Self.large, isBusy: true, &time).isEmpty)
    #expect(seconds(&moment, 1, ownBytes: Self.large, isBusy: false, &time) == [1])
    // What was in use then may be free soon; in the end it is taken to stay.
    #expect(seconds(&moment, 300, ownBytes: Self.large, isBusy: false, &time) == [4, 20, 84])
    let grown = Self.large + Self.large / 4
    #expect(seconds(&moment, 1, ownBytes: grown - 1, isBusy: false, &time).isEmpty)
    #expect(seconds(&moment, 3, ownBytes: grown, isBusy: false, &time) == [1])
  }

  @Test func aMemberThatIsNeverCalmIsHeldUpOnce() {
    var (moment, time) = (TrimMoment(), UInt64(0))
    #expect(seconds(&moment, 1, ownBytes: 1 << 20, isBusy: true, &time).isEmpty)
    let patience = TrimMoment.secondsOfPatience
    #expect(seconds(&moment, 200, ownBytes: Self.large, isBusy: true, &time) == [patience])
  }
}
