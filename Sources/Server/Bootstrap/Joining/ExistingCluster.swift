import ApusAutopilot
package import ApusBase
import ApusCompatibility
import ApusConfiguration
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
package import StoreActor

/// A running cluster that this member is about to join, as one of its members tells it.
package struct ExistingCluster: Equatable, Sendable {
  package let id: ClusterID
  package let local: MemberID
  /// Ascending by id, with this member.
  package let members: [MemberRecord]
  /// The oldest release among the members that reported theirs.
  var rule: RecordedRule?
  /// The present and the removed members. Nil if only etcd has responded, which does not list the latter.
  var everAdded: Set<MemberID>?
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
      // A name is looked up only if no entry has the same text, because a lookup can take 30 s.
      let match =
        unmatched.firstIndex { Self.isSame($0.peerURLs, member.peerURLs) { $0 } }
        ?? unmatched.firstIndex { Self.isSame($0.peerURLs, member.peerURLs, resolve) }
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
      throw ConfigurationError(RejoinCause.earlierRun(of: local).reason)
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
    let left = parsed.compactMap(resolve)
    let right = expected.compactMap(resolve)
    return left.count == parsed.count && left.sorted() == right.sorted()
  }

  /// Asks the members in `--initial-cluster`. The first good answer counts.
  ///
  /// - Throws: what keeps this member from joining, in etcd's words.
  static func find(_ flags: MemberConfiguration, _ runtime: any ProtocolRuntime) async throws
    -> Self
  {
    _ = try flags.checkInitialCluster()
    for url in flags.initialCluster.filter({ $0.name != flags.name }).flatMap(\.peerURLs).sorted() {
      let peer = try await runtime.survey([url.description], timeout: .seconds(10)).first
      guard let peer, !peer.members.isEmpty else {
        runtime.log.warn("failed to get cluster response", ("address", url))
        continue
      }
      var cluster = try ExistingCluster(
        id: peer.cluster, members: peer.members, expected: flags.initialCluster, name: flags.name,
        maxLearners: flags.maxLearners, resolve: HostResolution(log: runtime.log).resolve)
      try await cluster.checkVersions(isAdmitted: false, timeout: flags.requestTimeout, runtime)
      try await cluster.askForRemovedMembers(
        beginningAt: url.description, timeout: flags.requestTimeout, runtime)
      return cluster
    }
    throw ConfigurationError(
      "cannot fetch cluster info from peer urls: could not retrieve cluster information from the "
        + "given URLs")
  }

  private mutating func askForRemovedMembers(
    beginningAt first: String, timeout: Duration, _ runtime: any ProtocolRuntime
  ) async throws {
    let others = members.filter { $0.id != local && !$0.peerURLs.contains(first) }
    for url in [first] + others.compactMap(\.peerURLs.first) {
      guard let view = try await runtime.view(at: url, timeout: timeout), view.cluster == id,
        view[id: local] != nil
      else { continue }
      return everAdded = view.everAdded
    }
  }

  /// Joining a cluster of another generation would bring entries that one side cannot apply.
  ///
  /// - Parameter isAdmitted: such a member starts even if no member reports a cluster version.
  mutating func checkVersions(
    isAdmitted: Bool, timeout: Duration, _ runtime: any ProtocolRuntime
  ) async throws {
    let bodies = try await runtime.versionPages(of: members, but: local, timeout: timeout)
    let answers = bodies.compactMap(VersionAnswer.init(page:))
    // Like etcd's `isCompatibleWithVers`, this passes over a member that knows no version yet.
    let decided = answers.compactMap(\.clusterVersion)
    guard isAdmitted && decided.isEmpty || ClusterVersionWindow.isCompatible(decided) else {
      let pages = bodies.map { String(decoding: $0, as: UTF8.self) }
      runtime.log.warn("the running cluster does not fit this member", ("versions", pages))
      throw ConfigurationError(ClusterVersionWindow.refusal(decided))
    }
    rule = RecordedRule(assumedFrom: answers.map(\.server))
  }
}

extension ProtocolRuntime {
  /// The bodies of `/version` of the other members that respond.
  func versionPages(of members: [MemberRecord], but own: MemberID, timeout: Duration) async throws
    -> [Bytes]
  {
    try await members.filter { $0.id != own }.compactMap(\.peerURLs.first)
      .concurrentCompactMap { try await self.get($0, "/version", timeout: timeout) }
      .filter { $0.status == 200 }.map(\.body)
  }
}

/// Which clusters a member of this version may join.
enum ClusterVersionWindow {
  private static let own = Release.ownVersion

  /// A higher cluster version allows entries and fields that this member would not apply. etcd's
  /// downgrade rules them out, but it lowers the version only while all members respond
  /// (`decideClusterVersion` in server/etcdserver/version/monitor.go).
  static func refusal(_ versions: [Release]) -> String {
    let text = "incompatible with current running cluster"
    guard let theirs = versions.max(), theirs > own else { return text }
    let advice =
      own.isOneMinorBelow(theirs)
      ? "Remove this new member from the cluster, run `etcdctl downgrade enable "
        + "\(own.minorText)`, wait until /version shows the cluster version \(own), and "
        + "add the member again"
      : "Use a newer release of Apus"
    return "\(text): its version is \(theirs), and Apus could misread the Raft entries of versions "
      + "above \(own). \(advice)"
  }

  /// - Parameter versions: the cluster versions that the other members have stated.
  static func isCompatible(_ versions: [Release]) -> Bool {
    !versions.isEmpty && versions.allSatisfy((.undecided...own).contains)
  }
}
