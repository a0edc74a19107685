import ApusBase
import StoreActor

/// One question to several members, and their answers so far. It does no I/O.
///
/// Both comparisons of hashes poll this way, but with different questions. ``CorruptionChecker``
/// uses etcd's, which every member of a mixed cluster answers. ``HashExchange`` also needs the Raft
/// index and the digest of the other tables, which only Apus reports.
struct PeerPoll<Answer> {
  private(set) var answers: [MemberID: Answer] = [:]
  private var unanswered: Set<MemberID> = []
  private var attempts: [MemberID: Int] = [:]

  var isComplete: Bool { unanswered.isEmpty }

  func timesAsked(_ peer: MemberID) -> Int { attempts[peer] ?? 0 }

  /// Asks each of `peers` that has a URL. Every call of `send` must lead to one answer.
  mutating func ask(
    _ peers: [MemberRecord], choosingURL choose: ([String]) -> String?,
    send: (MemberID, _ url: String) -> Void
  ) {
    for peer in peers {
      guard let url = choose(peer.peerURLs) else { continue }
      unanswered.insert(peer.id)
      attempts[peer.id, default: 0] += 1
      send(peer.id, url)
    }
  }

  /// - Returns: false if no answer was expected from this peer.
  mutating func record(_ answer: Answer, from peer: MemberID) -> Bool {
    guard unanswered.remove(peer) != nil else { return false }
    answers[peer] = answer
    return true
  }
}
