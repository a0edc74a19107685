import ApusBase
import Testing

@testable import RaftActor

/// Member 1 leads term 1.
@Suite struct SuccessionTests {
  private func group(of count: MemberID, extended: Bool = true) -> CoreGroup {
    var group = CoreGroup(Array(1...count)) { if extended || $0.id != 1 { $0.session = $0.id } }
    group.elect(1)
    return group
  }

  private func leaders(of group: CoreGroup) -> [MemberID] {
    group.ids.filter { group.core($0).role == .leader && group.core($0).term > 1 }
  }

  private func report(to witnesses: [MemberID], in group: inout CoreGroup) {
    for id in witnesses {
      group.cores[id]?.reportGone(1)
      group.settle()
    }
  }

  @Test(arguments: 0..<50 as Range<UInt64>)
  func oneTermElectsASuccessorWhateverTheLogsAndTheOrder(seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    var group = group(of: 5)
    var cutOff: Set<MemberID> = []
    for id in (2...5 as ClosedRange<MemberID>).shuffled(using: &random) {
      cutOff.insert(id)
      group.drops = { [cutOff] in $0.from == 1 && cutOff.contains($0.to) || $0.to == 1 }
      if Bool.random(using: &random) { _ = group.cores[1]?.propose([[1]]) }
      group.settle()
    }
    report(to: [2, 3, 4, 5].shuffled(using: &random), in: &group)
    #expect(leaders(of: group).map { group.core($0).term } == [2])
    #expect(Set(group.sent.filter { $0.kind == .vote && $0.term == 2 }.map(\.from)).count == 1)
  }

  @Test(arguments: 0..<30 as Range<UInt64>, [3, 5] as [MemberID])
  func aSilentLeaderIsReplacedAfterExactlyOneTimeout(seed: UInt64, count: MemberID) {
    var random = SeededGenerator(seed: seed)
    var group = group(of: count)
    let behind = MemberID.random(in: 2...count, using: &random)
    group.drops = { $0.to == behind }
    _ = group.cores[1]?.propose([[1]])
    group.settle()
    group.drops = { $0.to == 1 }
    let order = (2...count).shuffled(using: &random)
    for tick in 1...10 {
      for id in order { group.tick(id) }
      #expect(leaders(of: group).map { group.core($0).term } == (tick == 10 ? [2] : []))
    }
  }

  @Test func aMinorityWithEvidenceDeposesNobody() {
    var group = group(of: 5)
    report(to: [4, 5], in: &group)
    for id in group.ids.reversed() { group.tick(id, times: 5) }
    #expect(group.ids.allSatisfy { group.core($0).leader == 1 && group.core($0).term == 1 })
  }

  @Test func aMessageFromTheLeaderVoidsTheEvidence() {
    var group = group(of: 3)
    report(to: [2], in: &group)
    group.tick(1)
    report(to: [3], in: &group)
    #expect(leaders(of: group).isEmpty)
  }

  @Test func theSecondInLineStandsIfTheFirstHangs() {
    var group = group(of: 5)
    group.drops = { [1, 5].contains($0.to) }
    report(to: [2, 3, 4], in: &group)
    for id: MemberID in [2, 3, 4] { group.tick(id, times: 2) }
    #expect(leaders(of: group) == [4])
  }

  @Test func aCandidateThatCannotWinTakesNobodysTurn() {
    var group = group(of: 3)
    group.drops = { Set([$0.from, $0.to]) == [1, 2] }
    _ = group.cores[1]?.propose([[1]])
    group.elect(2)
    group.drops = { $0.to == 1 }
    report(to: [3], in: &group)
    #expect(leaders(of: group) == [3])
  }

  @Test func aLeaderWithoutTheExtensionsIsLeftToTheTimeout() {
    var group = group(of: 3, extended: false)
    group.sent = []
    report(to: [2, 3], in: &group)
    #expect(group.sent.isEmpty)
  }

  @Test func aNumberedProposalCountsOnceInOrderAndInItsTerm() {
    var group = group(of: 3)
    for number: UInt8 in [1, 1, 3, 2] { group.cores[2]?.forward([[number]], number: .init(number)) }
    group.settle()
    let delayed = group.sent.filter { $0.kind == .numberedProposal }
    for leader: MemberID in [3, 1] {
      group.cores[2]?.transferLeader(to: leader)
      group.settle()
      #expect(group.core(leader).role == .leader)
      group.queue = delayed
      group.settle()
    }
    #expect(group.applied(1) == [1, 3])
  }
}
