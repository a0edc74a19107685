import ApusBase
import Testing

@testable import RaftActor

struct KeyWritesAheadTests {
  private static func log(_ kinds: [InternalRequestEnvelope.Kind]) -> RaftLog {
    var log = RaftLog(baseIndex: 0, baseTerm: 0)
    for kind in kinds {
      let data = InternalRequestEnvelope.wrap(kind, payload: [], requestID: 1)
      log.append(Entry(term: 1, index: log.lastIndex + 1, data: data))
    }
    return log
  }

  @Test(arguments: InternalRequestEnvelope.Kind.allCases)
  func onlyWritesOfKeysAreCounted(kind: InternalRequestEnvelope.Kind) {
    var ahead = KeyWritesAhead()
    let count = ahead.count(in: Self.log([.put, kind, .put]), commit: 3, durable: 0)
    #expect(count == ([.put, .deleteRange, .txn].contains(kind) ? 3 : 1))
  }

  @Test func aRevocationCountsFromItsCommitUntilItIsDurable() {
    let log = Self.log([.put, .put, .leaseRevoke, .put, .put, .put])
    var ahead = KeyWritesAhead()
    let steps: [(commit: LogIndex, durable: LogIndex)] = [
      (1, 2), (2, 2), (4, 2), (6, 2), (6, 5), (6, 6),
    ]
    let counts = steps.map { ahead.count(in: log, commit: $0.commit, durable: $0.durable) }
    #expect(counts == [0, 0, 1, 3, 1, 0])
  }
}
