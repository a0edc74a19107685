import ApusActors
import ApusBase
import ApusClientAPI
import ApusHTTP
import RaftActor
import StoreActor

/// The page `/debug/vars`.
struct DebugVariables {
  let server: ServerHandle

  /// What etcd publishes under Go's expvar, in its order.
  func page() -> PageResponse {
    server.refreshStatus()
    let text = """
      {
      "cmdline": \(JSONValue.strings(server.settings.http.commandLine).line()),
      "file_descriptor_limit": \(DescriptorLimit.current ?? 0),
      "memstats": \(ProfilePages.memoryStatistics),
      "raft.status": \(raftVariables)
      }

      """
    return PageResponse(status: 200, contentType: "application/json; charset=utf-8", body: text)
  }

  private var raftVariables: String {
    let status = server.raftStatus
    let progress =
      status.role == .leader
      ? status.peers.map { peer in
        "\"\(peer.id.hex)\":{\"match\":\(peer.match),\"next\":\(peer.next),"
          + "\"state\":\"\(peer.stateName)\"}"
      }.joined(separator: ",") : ""
    return "{\"id\":\"\(status.id.hex)\",\"term\":\(status.term),\"vote\":\"\(status.vote.hex)\","
      + "\"commit\":\(status.commit),\"lead\":\"\(status.leader.hex)\","
      + "\"raftState\":\"\(status.role.stateName)\",\"applied\":\(server.storeStatus.applied),"
      + "\"progress\":{\(progress)},\"leadtransferee\":\"\(status.transferee.hex)\"}"
  }
}

extension RaftCore.Role {
  /// As etcd's raft library prints it.
  var stateName: String {
    switch self {
    case .follower: "StateFollower"
    case .preCandidate: "StatePreCandidate"
    case .candidate: "StateCandidate"
    case .leader: "StateLeader"
    }
  }
}

extension RaftCore.PeerStatus {
  /// As etcd's raft library prints it.
  var stateName: String {
    switch state {
    case .probe: "StateProbe"
    case .replicate: "StateReplicate"
    case .snapshot: "StateSnapshot"
    }
  }
}
