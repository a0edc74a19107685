import ApusBase
import EtcdAPI
import Testing

@testable import StoreActor

struct StoreRepliesTests {
  @Test func everyKindComesOutAsItWentIn() {
    let sent = [
      StoreReply(id: 1, outcome: .message([1, 2])),
      StoreReply(id: 2, outcome: .failure(.noSpace)),
      StoreReply(id: 3, outcome: .message([])),
      StoreReply(id: 4, outcome: .message(Bytes(repeating: 4, count: 5000))),
      StoreReply(id: 5, pieces: [[5], [6], [7]]),
      StoreReply(id: 6, outcome: .message([8])),
    ]
    #expect(StoreReplies(sent).map { "\($0)" } == sent.map { "\($0)" })
    let parts = StoreReplies(sent).split(in: 3) { Int($0 % 2) }
    #expect(parts.map { $0.map(\.id) } == [[2, 4, 6], [1, 3, 5], []])
    #expect(parts.joined().sorted { $0.id < $1.id }.map { "\($0)" } == sent.map { "\($0)" })
  }
}
