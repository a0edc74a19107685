import ApusBase
import RaftActor
import StoreActor
import Testing

@Suite struct PortabilityTests {
  @Test(arguments: [nil, 0, 1, 2], [0, 1])
  func aLearnerIsJudgedByTheFlagOnlyIfItsEntryStatesNoLimit(stated: Int?, flag: Int) {
    var context = MemberContext(record: MemberRecord(id: 2, peerURLs: ["b"], isLearner: true))
    context.maxLearners = stated
    let change = ConfChange(kind: .addLearnerNode, nodeID: 2, context: context.encoded())
    let entry = Entry(term: 2, index: 9, kind: .configurationChange, data: change.encoded())
    var membership = Membership()
    membership.follow(entry, maxLearners: flag)
    #expect(membership.members.isEmpty == ((stated ?? flag) == 0))
    #expect(entry.isPortable == (stated == 1))
  }

  @Test(arguments: [0, 200])
  func aDowngradeIsUnportableWhoeverAskedForIt(nameBytes: Int) {
    func isPortable(_ kind: InternalRequestEnvelope.Kind) -> Bool {
      let data = InternalRequestEnvelope.wrap(
        kind, payload: [], requestID: 5, username: Bytes(repeating: 0x61, count: nameBytes))
      return Entry(term: 2, index: 9, data: data).isPortable
    }
    #expect(!isPortable(.downgradeInfoSet))
    #expect(isPortable(.put))
    #expect(isPortable(.authUserAdd))
  }
}
