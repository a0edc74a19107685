// What is shown in columns.

import ApusBase
import ApusCommandKit
import EtcdAPI

extension Table {
  static func members(_ members: [Etcdserverpb_Member]) -> Table {
    Table(
      header: ["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"],
      rows: members.map {
        [
          $0.id.hex, $0.name.isEmpty ? "unstarted" : "started", $0.name,
          $0.peerUrls.joined(separator: ","), $0.clientUrls.joined(separator: ","),
          "\($0.isLearner)",
        ]
      })
  }

  static func health(_ rows: [EndpointHealth]) -> Table {
    Table(
      header: ["endpoint", "health", "took", "error"],
      rows: rows.map { [$0.endpoint, "\($0.isHealthy)", $0.took, $0.error] })
  }

  static func status(_ rows: [EndpointStatus]) -> Table {
    Table(
      header: [
        "endpoint", "ID", "version", "storage version", "db size", "in use",
        "percentage not in use", "quota", "is leader", "is learner", "raft term", "raft index",
        "raft applied index", "errors", "downgrade target version", "downgrade enabled",
      ],
      rows: rows.map { statusRow($0.endpoint, $0.response) })
  }

  private static func statusRow(
    _ endpoint: String, _ response: Etcdserverpb_StatusResponse
  ) -> [String] {
    let unused = Shown.unusedPercent(inUse: response.dbSizeInUse, size: response.dbSize)
    return [
      endpoint, response.header.memberID.hex, response.version, response.storageVersion,
      NumberText.size(response.dbSize), NumberText.size(response.dbSizeInUse), "\(unused)%",
      NumberText.size(response.dbSizeQuota), "\(response.leader == response.header.memberID)",
      "\(response.isLearner)", "\(response.raftTerm)", "\(response.raftIndex)",
      "\(response.raftAppliedIndex)", response.errors.joined(separator: ", "),
      response.downgradeInfo.targetVersion, "\(response.downgradeInfo.enabled)",
    ]
  }

  static func hashKV(_ rows: [EndpointHash]) -> Table {
    Table(
      header: ["endpoint", "hash", "hash revision"],
      rows: rows.map { [$0.endpoint, "\($0.response.hash)", "\($0.response.hashRevision)"] })
  }
}
