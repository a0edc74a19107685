import ApusBase
import Testing

@testable import RaftActor

/// A founder's WAL has a later term exactly if the founder may have announced itself.
@Suite struct FoundingTests {
  @Test(arguments: [(Term.founding, false), (Term.founding + 1, true)])
  func aLoneFounderKeepsItsTermWithoutPreVotes(term: Term, rises: Bool) {
    var group = CoreGroup([])
    group.add(1, members: [1, 2, 3], term: term, entries: log(1)) { $0.preVote = false }
    group.tick(1, times: 100)
    #expect((group.core(1).term > term) == rises)
  }

  @Test(arguments: [(Term.founding, true), (Term.founding + 1, false)])
  func onlyAFoundersProposalWaitsForTheSyncOfTheTerm(term: Term, waits: Bool) throws {
    var core = makeCore(1, members: [1, 2, 3], hardState: HardState(term: term), entries: log(1))
    core.step(Message(kind: .heartbeat, to: 1, from: 2, term: 5))
    _ = core.propose([[7]])
    let first = try #require(take(&core))
    #expect(first.sendAfterSync.contains { $0.kind == .proposal } == waits)
    #expect(first.sendNow.contains { $0.kind == .proposal } != waits)
    core.persisted(first.sequence)
    _ = core.propose([[8]])
    #expect(take(&core)?.sendNow.map(\.kind) == [.proposal])
  }
}
