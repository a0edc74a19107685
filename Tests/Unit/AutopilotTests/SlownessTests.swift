import ApusBase
import Testing

@testable import ApusAutopilot

/// Member 1 leads, and compares itself with the others.
@Suite struct SlownessTests {
  private let leader = Observation(id: 1, view: view(), leader: 1)

  private func history(_ milliseconds: some Sequence<Int?>, _ cause: DelayCause = .disk)
    -> DelayHistory
  {
    var history = DelayHistory(roundTripMax: .milliseconds(100))
    for (second, delay) in milliseconds.enumerated() {
      history.note(cause, delay.map { .milliseconds($0) })
      history.endPeriod(now: .zero + .seconds(second))
    }
    return history
  }

  private func reports(_ delays: [Delays]) -> [PilotReport] {
    delays.enumerated().map { position, delays in
      PilotReport(
        id: MemberID(position + 2), leader: 1, isAutomatic: false, isLeaving: false, priority: 1,
        canLead: true, listed: [], refusals: [:], delays: delays, hasSpace: true)
    }
  }

  private func compare(_ own: Delays, _ others: [PilotReport]) -> Comparison {
    Comparison(own, leader, others: others)
  }

  @Test func aBusyEventLoopIsNotTakenForASlowNetwork() {
    var busy = history([1, 600, 600, 600], .network)
    busy.noteLoopLag(.milliseconds(250))
    #expect(busy.noticeable == [.network: 600])
    busy.endPeriod(now: .zero + .seconds(4))
    busy.noteLoopLag(.milliseconds(250))
    #expect(busy.noticeable.isEmpty && busy.reported == [.network: 600])
    for second in 5...21 { busy.endPeriod(now: .zero + .seconds(second)) }
    #expect(busy.noticeable == [.network: 600])
  }

  @Test func aBusyMemberDoesNotReportSpareCPUTime() {
    var busy = history([0, 0, 0], .cpu)
    for second in 4...5 {
      busy.noteLoopLag(.milliseconds(250))
      busy.endPeriod(now: .zero + .seconds(second))
    }
    #expect(busy.noticeable.isEmpty && busy.reported == [.cpu: 250])
    for second in 6...11 { busy.endPeriod(now: .zero + .seconds(second)) }
    #expect(busy.reported == [.cpu: 0])
  }

  @Test func onlyARecurringDelayIsNoticed() {
    #expect(history([2, 2, 900, 900, 2, 2]).noticeable.isEmpty)
    #expect(history([800, 2, 800, 2, 800, 2]).noticeable == [.disk: 800])
    #expect(history([300, nil, nil, nil, 300, nil, nil, nil, 300]).noticeable == [.disk: 300])
    #expect(history([300, 300, 300] + Array(repeating: nil, count: 60)).noticeable.isEmpty)
  }

  @Test func distanceIsNoFault() {
    #expect(history([80, 80, 80, 80], .network).noticeable.isEmpty)
    #expect(history([1, 80, 80, 80], .network).noticeable == [.network: 80])
  }

  @Test(arguments: -1...1) func nobodyStandsOutWhileAllSlowDownAndRecover(skew: Int) {
    let course: [Int?] = [2, 300, 2].flatMap { Array(repeating: $0, count: 8) }
    for second in 1..<course.count {
      let other = history(course.prefix(second + skew)).reported
      let own = history(course.prefix(second)).noticeable
      #expect(compare(own, reports([other, other])).cause == nil)
    }
  }

  @Test func theFasterMembersMustBeAQuorum() {
    let (slow, fast): (Delays, Delays) = ([.cpu: 300, .disk: 300], [.cpu: 1, .disk: 2])
    let comparison = compare(slow, reports([fast, fast]))
    #expect(comparison.cause == .cpu && comparison.lacksReserve)
    for others in [[fast, slow], [fast, [:]]] {
      #expect(compare(slow, reports(others)).cause == nil)
    }
    #expect(compare(slow, reports([fast])).lacksReserve && compare(slow, []).cause == nil)
    let ofFive = Observation(id: 1, view: view(["a", "b", "c", "d", "e"]), leader: 1)
    let others = reports([fast, fast, fast, fast])
    #expect(!Comparison(slow, ofFive, others: others).lacksReserve)
  }

  @Test func probationGrowsWithEachRelapse() {
    var probation = Probation()
    let minutes = [0, 0, 0, 0, 0, 7200].map { (pause: Int) in
      let now = probation.end + .seconds(pause)
      probation.begin(now: now)
      return (probation.end - now) / .seconds(60)
    }
    #expect(minutes == [1, 4, 16, 60, 60, 1])
  }
}
