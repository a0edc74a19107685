import ApusBase
import Testing

@testable import RaftActor

/// A member's first proposal announces it. The later that happens, the more writes the member can
/// acknowledge while its peers would still admit it again with an empty directory.
@Suite struct FoundingTests {
  @Test func aFoundersProposalDoesNotWaitForTheSyncOfTheTerm() throws {
    var core = makeCore(
      1, members: [1, 2, 3], hardState: HardState(term: Term.founding), entries: log(1))
    core.step(Message(kind: .heartbeat, to: 1, from: 2, term: 2))
    _ = core.propose([[7]])
    let effects = try #require(take(&core))
    #expect(effects.mustSync && effects.sendNow.map(\.kind) == [.proposal])
  }

  @Test(arguments: [true, false]) func aNewMemberRespondsEarlyOnlyOncePublished(isPublished: Bool)
    throws
  {
    var core = makeCore(1, members: [1, 2, 3], hardState: HardState(term: 2), entries: log(1, 2)) {
      ($0.session, $0.isNew) = (1, true)
    }
    if isPublished { core.published() }
    core.step(Message(kind: .heartbeat, to: 1, from: 2, term: 3, rejectHint: core.extensions))
    let effects = try #require(take(&core))
    #expect(effects.sendNow.map(\.kind) == (isPublished ? [.heartbeatResponse] : []))
  }
}
