// Which cluster a data folder belongs to.

import ApusBase
import ApusConfiguration

/// The part of a cluster.conf that the members' data was made from, kept beside that data.
struct ClusterIdentity: Codable, Equatable, Sendable {
  struct Member: Codable, Equatable, Sendable {
    let name: String
    let peerURL: String
    /// True if it has never had data, and may therefore start without any.
    var isNew: Bool?

    private enum CodingKeys: String, CodingKey {
      case name
      case peerURL = "peer-url"
      case isNew = "is-new"
    }
  }

  let token: String
  let members: [Member]
  /// Nothing here reads it. Without it, the launcher of 0.7.0 would give up the automatic space policy.
  var makesRoom: Bool? = true

  private enum CodingKeys: String, CodingKey {
    case token, members
    case makesRoom = "makes-room"
  }

  /// What is kept beside a cluster's data; nil if there is nothing, or it is damaged.
  static func kept(_ cluster: any ClusterLocation) throws(SystemCallError) -> ClusterIdentity? {
    try WholeFile.readIfPresent(cluster.identityPath).flatMap(ClusterIdentity.init(json:))
  }

  /// How a file differs from the cluster that its data folder was made for; empty if it does not.
  func differences(from cluster: ClusterFile) -> [ClusterFileProblem] {
    var problems: [ClusterFileProblem] = []
    if token != cluster.token {
      let flag = cluster.members.first?.flags.first { $0.name == "initial-cluster-token" }
      problems.append(
        ClusterFileProblem(
          flag?.line ?? 0, "initial-cluster-token was \"\(token)\", now it is \"\(cluster.token)\"",
          instead: "initial-cluster-token: \(token)"))
    }
    for plan in cluster.members {
      guard let before = members.first(where: { $0.name == plan.name }) else {
        problems.append(
          ClusterFileProblem(plan.line, "member \(plan.name) was not part of the cluster"))
        continue
      }
      if before.peerURL != plan.peerURL.description {
        problems.append(
          ClusterFileProblem(
            plan.peerURLLine,
            "peer-url of \(plan.name) was \(before.peerURL), now it is \(plan.peerURL.description)",
            instead: "peer-url: \(before.peerURL)"
              + (cluster.certificateDirectory != nil && before.peerURL.hasPrefix("http:")
                ? ", without `tls: auto`, which is for new clusters" : "")))
      }
    }
    for before in members where !cluster.members.contains(where: { $0.name == before.name }) {
      problems.append(
        ClusterFileProblem(
          0,
          "member \(before.name) (\(before.peerURL)) is missing, though it is part of the cluster"
        ))
    }
    return problems
  }
}

extension ClusterIdentity {
  init(of cluster: ClusterFile) {
    token = cluster.token
    members = cluster.members.map { Member(name: $0.name, peerURL: $0.peerURL.description) }
  }
}
