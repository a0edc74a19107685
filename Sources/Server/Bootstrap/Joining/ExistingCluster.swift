import ApusBase
import ApusConfiguration
import ApusHTTP
import ApusObservability
import ApusPeerTransport
import FoundationEssentials
package import StoreActor

/// A running cluster that this member is about to join, as one of its members tells it.
struct ExistingCluster: Equatable {
  let id: ClusterID
  let local: MemberID
  /// Ascending by id, with this member.
  let members: [MemberRecord]
  /// The oldest release among the members that reported theirs.
  var oldestRelease: Release?
}

extension ExistingCluster {
  /// Matches what the running cluster says with `--initial-cluster`.
  ///
  /// - Parameters:
  ///   - expected: the entries of `--initial-cluster`; one bears `name`.
  ///   - resolve: a URL with its host name resolved to an address, or nil if it cannot be; called
  ///     only if URLs differ as text.
  /// - Throws: ``ConfigurationError`` in etcd's words.
  init(
    id: ClusterID, members: [MemberRecord], expected: [MemberConfiguration.InitialMember],
    name: String,
    maxLearners: Int, resolve: (EtcdURL) -> EtcdURL? = { $0 }
  ) throws(ConfigurationError) {
    let shown = expected.map { member in
      "\(member.name)=\(member.peerURLs.map(\.description).joined(separator: ","))"
    }
    func failure(_ reason: String) -> ConfigurationError {
      ConfigurationError(
        "error validating peerURLs {ClusterID:\(id.hex) Members:[\(shown.joined(separator: " "))] "
          + "RemovedMemberIDs:[]}: \(reason)")
    }
    guard members.count == expected.count else { throw failure("member count is unequal") }
    var local: MemberID = 0
    var unmatched = expected
    for member in members {
      let match = unmatched.firstIndex { Self.isSame($0.peerURLs, member.peerURLs, resolve) }
      guard let match else {
        throw failure(
          "PeerURLs: no match found for existing member (\(member.id.hex), "
            + "[\(member.peerURLs.joined(separator: " "))]), last resolver error (<nil>)")
      }
      if unmatched[match].name == name { local = member.id }
      unmatched.remove(at: match)
    }
    guard members.count(where: \.isLearner) <= maxLearners else {
      throw ConfigurationError("membership: too many learner members in cluster")
    }
    // A member that has lost its WAL has forgotten what it acknowledged. Founders have a name from the
    // beginning; only a member that has run has published client URLs.
    guard members.first(where: { $0.id == local })?.clientURLs.isEmpty == true else {
      throw ConfigurationError(BootstrapProbe.secondLife(of: local))
    }
    self.id = id
    self.local = local
    self.members = members.sorted { $0.id < $1.id }
  }

  private static func isSame(
    _ expected: [EtcdURL], _ told: [String], _ resolve: (EtcdURL) -> EtcdURL?
  ) -> Bool {
    let parsed = told.compactMap { try? EtcdURL($0) }
    guard parsed.count == told.count, parsed.count == expected.count else { return false }
    if parsed.sorted() == expected.sorted() { return true }
    let left = parsed.compactMap(resolve)
    let right = expected.compactMap(resolve)
    return left.count == right.count && left.sorted() == right.sorted()
  }
}

/// Asks a running cluster for its members, before this one's own actors run. Blocks.
struct ExistingClusterProbe {
  private static let membersTimeout: Duration = .seconds(10)

  let configuration: MemberConfiguration
  let log: EtcdLogger
  let dialing: PeerDialer

  /// - Throws: what keeps this member from joining, in etcd's words.
  func find() throws -> ExistingCluster {
    _ = try configuration.checkInitialCluster()
    let (id, members) = try askMembers()
    var cluster = try ExistingCluster(
      id: id, members: members, expected: configuration.initialCluster, name: configuration.name,
      maxLearners: configuration.maxLearners, resolve: HostResolution(log: log).resolve)
    let others = try versions(in: cluster, timeout: configuration.requestTimeout)
    try requireCompatible(others)
    cluster.oldestRelease = others.compactMap(Release.server).min()
    return cluster
  }

  /// For a member that the cluster has admitted already. It starts even if no member responds, or
  /// if the cluster is too new to have a version.
  func oldestRelease(of cluster: ExistingCluster, timeout: Duration) throws -> Release? {
    let others = try versions(in: cluster, timeout: timeout)
    let decided = others.filter { Release.cluster(in: $0) != nil }
    if !decided.isEmpty { try requireCompatible(decided) }
    return others.compactMap(Release.server).min()
  }

  /// The first good answer counts.
  private func askMembers() throws -> (ClusterID, [MemberRecord]) {
    let urls = configuration.initialCluster.filter { $0.name != configuration.name }
      .flatMap(\.peerURLs).sorted()
    for url in urls {
      let page = PeerPages.Page(url: url, target: "/members")
      let answer = try PeerPages.get(
        [page], dialing: dialing, timeout: Self.membersTimeout)[0]
      guard let answer, answer.status == 200,
        let members = MemberRecord.list(decodingJSON: answer.body), !members.isEmpty,
        let id = answer.headers.first("X-Etcd-Cluster-ID").flatMap({ ClusterID($0, radix: 16) })
      else {
        log.warn("failed to get cluster response", ("address", url))
        continue
      }
      return (id, members)
    }
    throw ConfigurationError(
      "cannot fetch cluster info from peer urls: could not retrieve cluster information from the "
        + "given URLs")
  }

  /// The bodies of the other members' `/version`.
  private func versions(in cluster: ExistingCluster, timeout: Duration) throws -> [String] {
    let others = cluster.members.filter { $0.id != cluster.local }
    let urls = others.compactMap { $0.peerURLs.first }.compactMap { try? EtcdURL($0) }
    let pages = urls.map { PeerPages.Page(url: $0, target: "/version") }
    return try PeerPages.get(pages, dialing: dialing, timeout: timeout)
      .compactMap { $0 }.filter { $0.status == 200 }
      .map { String(decoding: $0.body, as: UTF8.self) }
  }

  /// Joining a cluster of another generation would bring entries that one side cannot apply.
  private func requireCompatible(_ told: [String]) throws {
    guard ClusterVersionWindow.isCompatible(told) else {
      log.warn("the running cluster does not fit this member", ("versions", told))
      throw ConfigurationError(ClusterVersionWindow.refusal(told))
    }
  }
}

/// Which clusters a member of this version may join.
enum ClusterVersionWindow {
  private static let oldest = Release(3, 0)

  /// A higher cluster version allows entries and fields that this member would not apply. etcd's
  /// downgrade rules them out, but it lowers the version only while all members respond
  /// (`decideClusterVersion` in server/etcdserver/version/monitor.go).
  static func refusal(_ bodies: [String]) -> String {
    let text = "incompatible with current running cluster"
    guard let own = Release(ProductVersion.etcdMinor),
      let theirs = bodies.compactMap(Release.cluster).max(), theirs > own
    else { return text }
    let advice =
      own.isOneMinorBelow(theirs)
      ? "Remove this new member from the cluster, run `etcdctl downgrade enable "
        + "\(own.major).\(own.minor)`, wait until /version shows the cluster version \(own), and "
        + "add the member again"
      : "Use a newer release of Apus"
    return "\(text): its version is \(theirs), and Apus could misread the Raft entries of versions "
      + "above \(own). \(advice)"
  }

  /// - Parameter bodies: the bodies of the other members' `/version`, of those that answered.
  static func isCompatible(_ bodies: [String]) -> Bool {
    guard let own = Release(ProductVersion.etcd) else { return false }
    let newest = Release(own.major, own.minor)
    return !bodies.isEmpty
      && bodies.allSatisfy { body in
        Release.cluster(in: body).map { (oldest...newest).contains($0) } ?? false
      }
  }
}

extension Release {
  /// The server's version in the body of `/version`.
  package static func server(in body: String) -> Release? {
    struct Answer: Decodable { var etcdserver: String }
    let answer = try? JSONDecoder().decode(Answer.self, from: Data(body.utf8))
    return answer.flatMap { Release($0.etcdserver) }
  }

  /// The cluster's version in the body of `/version`; nil while none is decided.
  static func cluster(in body: String) -> Release? {
    struct Answer: Decodable { var etcdcluster: String }
    let answer = try? JSONDecoder().decode(Answer.self, from: Data(body.utf8))
    return answer.flatMap { Release($0.etcdcluster) }
  }
}
