import ApusBase
import Testing

@testable import ApusAutopilot

/// Member 1 of three.
@Suite struct WatcherReliefTests {
  private var own = Observation(id: 1, view: view(), leader: 1)
  private var relief = WatcherRelief()

  private mutating func hear(_ id: MemberID, lags: Bool? = true) -> Bool {
    let report = PilotReport(
      id: id, leader: 1, isAutomatic: false, isLeaving: false, priority: 1, canLead: true,
      listed: [], refusals: [:], hasLaggingWatchers: lags)
    return relief.heard(report, own.view)
  }

  private mutating func due(at second: Int) -> [MemberID] {
    relief.takeDue(own, now: .zero + .seconds(second))
  }

  @Test mutating func aSilentMemberDoesNotDelayTellingTheOthers() {
    own.hasLaggingWatchers = true
    let first = due(at: 1)
    relief.finishedAsking(3)
    let rounds = [first, due(at: 1), due(at: 2)]
    #expect(rounds == [[2, 3], [], [3]])
  }

  @Test mutating func onlyAVoterInNeedIsAskedBack() {
    own.view.members[2].isLearner = true
    let heard = [hear(2, lags: nil), hear(2, lags: false), hear(3), hear(9), hear(2)]
    let asked = due(at: 1)
    #expect(heard == [false, false, false, false, true] && asked == [2] && relief.isDormant)
  }
}
