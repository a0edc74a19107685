import ApusBase
import StoreActor
import Testing

@testable import ApusClientAPI

@Suite struct UnnoticedEndsTests {
  private let later = Instant.zero + .seconds(60)

  @Test(arguments: [false, true])
  func aRefusalBesideAWatcherFailsOnlyAClientThatIgnoresEnds(hasIgnoredBefore: Bool) {
    let both: [WatchOutput] = [
      .refused(reason: "denied", revision: 1), .created(watchID: 0, revision: 1),
    ]
    for outputs in [both, Array(both.reversed())] {
      var ends = UnnoticedEnds()
      for output in outputs { ends.note(output, hasIgnoredBefore: hasIgnoredBefore, now: .zero) }
      #expect((ends.failure(now: later) != nil) == hasIgnoredBefore)
    }
  }

  @Test(arguments: [false, true]) func aCompactionCountsIfTheWatcher(wasSuspended: Bool) {
    var ends = UnnoticedEnds()
    let end = WatchOutput.compacted(watchID: 3, compactRevision: 9, wasSuspended: wasSuspended)
    ends.note(end, hasIgnoredBefore: false, now: .zero)
    #expect((ends.failure(now: later) != nil) == wasSuspended)
    ends.clientCancelled(3)
    #expect(ends.failure(now: later) == nil)
  }

  @Test(arguments: [
    WatchOutput.canceled(watchID: 3, revision: 1), .created(watchID: 3, revision: 1),
  ])
  func aLaterResponseForTheSameIDShowsAReaction(response: WatchOutput) {
    var ends = UnnoticedEnds()
    ends.note(.denied(watchID: 3), hasIgnoredBefore: false, now: .zero)
    ends.note(response, hasIgnoredBefore: false, now: .zero)
    #expect(ends.failure(now: later) == nil)
  }

  @Test func closingHalfOfTheStreamIsAReaction() {
    var ends = UnnoticedEnds()
    ends.note(.refused(reason: "denied", revision: 1), hasIgnoredBefore: false, now: .zero)
    #expect(ends.failure(now: .zero) == nil && ends.failure(now: later) != nil)
    ends.clientFinished()
    #expect(ends.failure(now: later) == nil)
  }
}
