import ApusBase
import RaftActor
import StoreActor
import Testing

@Suite struct PortabilityTests {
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
