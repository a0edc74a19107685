import ApusBase
import Testing

@testable import RaftActor

@Suite struct FoundingTests {
  /// The first proposal announces the founder. If it waited, the founder could acknowledge writes
  /// before the cluster lists it as started, and would be admitted again after losing them.
  @Test func aFoundersProposalDoesNotWaitForTheSyncOfTheTerm() throws {
    var core = makeCore(
      1, members: [1, 2, 3], hardState: HardState(term: Term.founding), entries: log(1))
    core.step(Message(kind: .heartbeat, to: 1, from: 2, term: 2))
    _ = core.propose([[7]])
    let effects = try #require(take(&core))
    #expect(effects.mustSync && effects.sendNow.map(\.kind) == [.proposal])
  }
}
