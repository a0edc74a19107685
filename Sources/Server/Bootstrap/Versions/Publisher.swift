import ApusBase
package import ApusCompatibility
import ApusConfiguration
package import ApusIntegrity
import ApusObservability
package import ApusPeerTransport
import RaftActor
import StoreActor

/// The running member around a ``Publisher``.
package protocol PublisherHost: IntegrityHost {
  /// What this member answers at `/version`.
  var ownVersion: ReportedVersion { get }
  /// - Returns: whether this member has applied the entry within the request timeout.
  func propose(_ announcement: EncodedAnnouncement) async throws -> Bool
  /// See ``VersionCore/Action/published``.
  func published()
  /// See ``PeerCommand/excludeOlderPeers(_:)``.
  func excludeOlderPeers(_ isOn: Bool)
}

/// Asks the questions and makes the proposals that ``VersionCore`` decides on.
///
/// Because a silent peer might run etcd 3.4, a founding beside one serves about 3 s later than
/// etcd's. If its quorum needs a leader with a slow disk and has etcd followers, the first write
/// can take four syncs, where etcd usually takes three.
package actor Publisher: ProtocolActor {
  package nonisolated let runtime: any ProtocolRuntime
  package private(set) var core: VersionCore
  private let host: any PublisherHost
  private let peerGuard: PeerGuard

  package init(host: any PublisherHost, peerGuard: PeerGuard, runtime: any ProtocolRuntime) {
    (self.runtime, self.host, self.peerGuard) = (runtime, host, peerGuard)
    core = .init(id: host.owner.nodeID, heartbeatInterval: host.configuration.heartbeatInterval)
  }

  package func run() async throws {
    while true {
      handle(.tick)
      try await runtime.sleep(for: core.retryInterval)
    }
  }

  package func handle(_ event: VersionCore.Event) {
    let (raft, store) = (host.raft, host.store)
    var status = VersionCore.Status()
    (status.members, status.own) = (store.membership.members.map(\.id), host.ownVersion)
    (status.versions, status.leader) = (store.membership.versions, raft.leader)
    status.isCurrentLeader = raft.role == .leader && store.applied >= raft.pendingConfIndex
    for action in core.step(event, status, at: runtime.now) {
      switch action {
      case .ask(let peer):
        let urls = store.membership[id: peer]?.peerURLs ?? []
        runtime.spawn { try await self.ask(peer, at: urls) }
      case .propose(let announcement, let forEtcd34):
        logIntent(announcement, from: status.versions.clusterVersion)
        peerGuard.assumeIsolated { $0.willPublish() }
        runtime.spawn { try await self.propose(announcement, forEtcd34: forEtcd34) }
      case .published: host.published()
      case .excludeOlderPeers(let isOn): host.excludeOlderPeers(isOn)
      }
    }
  }

  private func ask(_ peer: MemberID, at urls: [String]) async throws {
    let time = runtime.now
    var answer: VersionAnswer?
    for url in urls where answer == nil { answer = try await version(at: url) }
    handle(.answered(answer, by: peer, askedAt: time))
  }

  private func version(at url: String) async throws -> VersionAnswer? {
    let timeout = host.configuration.requestTimeout
    guard let response = try await runtime.get(url, "/version", timeout: timeout),
      response.status == 200, var answer = VersionAnswer(page: response.body)
    else { return nil }
    guard answer.server == .release(.ownRules),
      !host.store.membership.versions.excludesOlderReleases
    else { return answer }
    let history = try await runtime.get(url, HistoryReport.path, timeout: timeout)
    answer.isNewestEtcd = history?.status == 404
    return history == nil ? nil : answer
  }

  private func propose(_ announcement: Announcement, forEtcd34: Bool) async throws {
    let own = PublishedMember(host.owner.nodeID, host.configuration)
    var encoded = EncodedAnnouncement(announcement, by: own)
    if !forEtcd34 { encoded.legacy = nil }
    let isApplied = try await host.propose(encoded)
    if !isApplied {
      if case .member = announcement, !core.isPublished {
        log.warn("failed to publish local member to cluster through raft; trying again")
      }
      try await runtime.sleep(for: core.retryInterval)
    }
    handle(.proposalEnded(announcement, isApplied: isApplied))
  }

  /// Tools wait for these lines of etcd in the leader's server log.
  private func logIntent(_ announcement: Announcement, from version: String?) {
    switch (announcement, version) {
    case (.member, _): break
    case (.clusterVersion(let new), nil):
      log.info("setting up initial cluster version", ("cluster-version", new.description))
    case (.clusterVersion(let new), let old?):
      log.info("updating cluster version", ("from", old), ("to", new.description))
    case (.endOfDowngrade, let version):
      log.info("the cluster has been downgraded", ("cluster-version", version ?? ""))
    }
  }
}

extension VersionAnswer {
  /// Reads the body of `/version`.
  init?(page body: Bytes) {
    struct Page: Decodable { var etcdserver: String, etcdcluster: String? }
    guard let page = Page(peerJSON: body), let server = ReportedVersion(page.etcdserver) else {
      return nil
    }
    self.init(server, clusterVersion: page.etcdcluster.flatMap(Release.init))
  }
}
