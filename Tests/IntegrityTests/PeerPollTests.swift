import ApusBase
import StoreActor
import Testing

@testable import ApusIntegrity

@Test func aPollWaitsOnlyForThePeersThatWereAsked() {
  let peers = [MemberRecord(id: 2, peerURLs: ["a", "b"]), MemberRecord(id: 3, peerURLs: [])]
  var poll = PeerPoll<String>()
  var urls: [String] = []
  for answer in ["behind", "hash"] {
    poll.ask(peers, choosingURL: \.first) { urls.append($1) }
    #expect(!poll.isComplete)
    let accepted = [
      poll.record("stray", from: 3), poll.record(answer, from: 2), poll.record("repeated", from: 2),
    ]
    #expect(accepted == [false, true, false])
    #expect(poll.isComplete && poll.answers == [2: answer])
  }
  #expect(urls == ["a", "a"] && poll.timesAsked(2) == 2)
}
