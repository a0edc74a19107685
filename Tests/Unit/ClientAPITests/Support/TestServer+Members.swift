import ApusBase
import ApusHTTP
import EtcdAPI

@testable import ApusClientAPI
@testable import RaftActor
@testable import StoreActor

extension TestServer {
  /// Makes a cluster of this member, which leads, and others that all have started.
  func join(_ others: MemberID..., learners: [MemberID] = []) {
    let ids = [TestMember.id] + others + learners
    member.storeStatus.membership = Membership(
      members: ids.map { id in
        MemberRecord(
          id: id, peerURLs: ["http://m\(id):1"], name: "m\(id)", clientURLs: ["http://m\(id):2"],
          isLearner: learners.contains(id))
      }, removed: [], versions: .init(clusterVersion: "3.7.0"))
    member.raftStatus.peers = ids.map { id in
      RaftCore.PeerStatus(
        id: id, isLearner: learners.contains(id), match: 10, next: 11, state: .replicate,
        recentActive: true, inflightMessages: 0)
    }
    for id in others + learners { receive(.linkChanged(id, isActive: true)) }
    // Long enough for the connections to count.
    member.now = member.now + .seconds(10)
  }

  func follow(_ leader: MemberID) {
    receive(.softState(RaftCore.SoftState(role: .follower, leader: leader, term: 3)))
  }

  /// Lets a step go on that waits until this member has caught up.
  func catchUp() {
    for id in takeReadIndexes() { confirm(id) }
    for (read, _) in takeReads() {
      guard case .nothing = read.kind else { continue }
      receive(.replies([StoreReply(id: read.id, outcome: .message([]))]))
    }
  }

  /// What went to Raft besides proposals and reads.
  func takeRaftRequests() -> [RaftRequest] {
    services.flush()
    return member.takeRaftInputs().compactMap { input in
      switch input {
      case .changeConfiguration(let id, let payload, _):
        (try? ConfChange(decoding: payload)).map { .change(id, $0.kind, $0.nodeID) }
      case .transferLeader(let member): .transfer(member)
      case .replaceLeader: .replaceLeader
      default: nil
      }
    }
  }

  enum RaftRequest: Equatable {
    case change(UInt64, ConfChange.Kind, MemberID)
    case transfer(MemberID)
    case replaceLeader

    var id: UInt64? { if case .change(let id, _, _) = self { id } else { nil } }
  }

  func fail(_ id: UInt64, _ error: EtcdError) {
    receive(.replies([StoreReply(id: id, outcome: .failure(error))]))
  }

  func succeed(_ id: UInt64) {
    receive(.replies([StoreReply(id: id, outcome: .message([]))]))
  }
}
