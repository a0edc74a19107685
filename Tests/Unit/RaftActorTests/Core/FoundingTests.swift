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

  /// In term 2, the member has stored an entry of an earlier leader, which may not have heard of it.
  @Test(arguments: [[Term.founding], [Term.founding, 2]])
  func aMemberGetsNoEntriesWhileItSyncsTheLeadersTerm(terms: [Term]) throws {
    var group = CoreGroup([])
    let (term, entries) = (try #require(terms.last), log(1, 2).prefix(terms.count))
    for id: MemberID in 1...3 {
      group.add(id, members: [1, 2, 3], term: term, entries: Array(entries)) { $0.session = id }
    }
    group.drops = { $0.to == 3 }
    group.elect(1)
    (group.drops, group.syncTicks) = ({ _ in false }, [3: 5])
    for _ in 0..<4 { for id in group.ids { group.tick(id) } }
    #expect(group.core(3).leader == 1 && group.core(3).log.lastIndex == entries.count)
    for _ in 0..<10 { for id in group.ids { group.tick(id) } }
    #expect(group.core(3).durable == entries.count + 1)
  }
}
