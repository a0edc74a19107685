import ApusActors
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusConfiguration
import ApusObservability
import ApusPeerTransport
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// A message to the ``MemberController``.
enum ControllerInput: Sendable {
  case tick
  case softState(RaftCore.SoftState)
  case membership(Membership)
  /// A member's `/version` response in the given polling round, or nil if the request failed.
  case version(MemberID, String?, round: UInt64)
  case published(Bool)
  /// Whether the cluster now has the users and roles of `--auth-file`.
  case authFileApplied(Bool)
  /// The proposal of the oldest member's release has succeeded or failed.
  case releaseTold
  case versionSet(Bool)
}

/// Publishes this member's name and client URLs to the cluster. On the leader, it also keeps the
/// cluster version at the lowest version of all members.
actor MemberController: InboxActor {
  /// The leader asks all members for their versions this often.
  private static let versionTicks = 40
  /// The shorter interval at which every member polls while the oldest member's release is unknown.
  private static let urgentTicks = 5

  nonisolated let executor: any ActorExecutor
  nonisolated let inbox: Inbox<ControllerInput>
  private let member: MemberID
  private let configuration: MemberConfiguration
  private let servers: ServerInboxes
  private let peers: PeerTransport
  private let peerGuard: PeerGuard
  private let authFile: AuthFileApplier?
  private let log: EtcdLogger
  private var membership: Membership
  private var softState = RaftCore.SoftState(role: .follower, leader: 0, term: 0)
  private var versions: [MemberID: Release] = [:]
  /// Caches each member's parsed response, which does not change while that member runs.
  private var lastAnswers: [MemberID: (body: String, version: Release)] = [:]
  private var answers = 0
  /// The number of the current polling round. Responses to earlier rounds are ignored.
  private var round: UInt64 = 0
  private var ticks = 0
  private var isPublishing = false
  private var isPublished = false
  private var retriesAuthFile = false
  private var isSettingVersion = false

  init(
    _ wiring: MemberWiring, _ peers: PeerTransport, _ peerGuard: PeerGuard,
    _ authFile: AuthFileApplier?
  ) {
    member = wiring.storage.member
    configuration = wiring.configuration
    membership = wiring.storage.membership
    inbox = wiring.controllerInbox
    executor = wiring.loop
    servers = wiring.servers
    self.peers = peers
    self.peerGuard = peerGuard
    self.authFile = authFile
    log = wiring.log
  }

  func handle(_ input: ControllerInput) {
    switch input {
    case .tick: tick()
    case .softState(let state):
      let led = softState.role == .leader
      softState = state
      if state.role == .leader, !led { askVersions() }
      if state.leader != 0 { publish() }
    case .membership(let new):
      membership = new
      if hasOlderMembers, round == 0 || new.clusterVersion != loggedVersion { askVersions() }
      if let version = new.clusterVersion, version != loggedVersion {
        (loggedVersion, versionSeenAt) = (version, ticks)
        log.info("set cluster version", ("cluster-version", version))
        // Scripts and tests treat this etcd log line as the sign that a member is ready.
        let release = Release(version)?.minorText ?? version
        log.info("enabled capabilities for version", ("cluster-version", release))
      }
      tellDowngrade(new.downgrade)
      // A new member counts as started only once it has published, and the next add waits for that.
      publish()
    case .version(let id, let body, let number):
      if number == round { answered(id, body) }
    case .published(let succeeded): published(succeeded)
    case .authFileApplied(true): serve()
    case .authFileApplied(false): retriesAuthFile = true
    case .releaseTold: isTellingRelease = false
    case .versionSet: isSettingVersion = false
    }
  }

  private var loggedVersion = ""
  /// The tick at which this member learned the cluster version. Zero if it was in the store.
  private var versionSeenAt = 0
  private var loggedDowngrade: DowngradeInfo?

  private func tellDowngrade(_ downgrade: DowngradeInfo?) {
    guard let downgrade, downgrade != loggedDowngrade else { return }
    loggedDowngrade = downgrade
    if downgrade.isEnabled {
      guard let target = Release(downgrade.targetVersion), target < .oldestWayBack else {
        log.info("the cluster is being downgraded", ("target-version", downgrade.targetVersion))
        return askVersions()
      }
      log.warn(
        "the cluster is being downgraded to an older release, which cannot read this member's "
          + "data; replace this member with an etcd member first, or cancel the downgrade",
        ("target-version", downgrade.targetVersion))
    } else {
      log.info("the cluster downgrade has finished or was cancelled")
    }
  }

  private func tick() {
    ticks += 1
    tellLockRules()
    if !isPublished, ticks % 5 == 0 { publish() }
    if retriesAuthFile, ticks % 5 == 0 { applyAuthFile() }
    guard ticks % Self.urgentTicks == 0 || ticks % Self.versionTicks == 0 else { return }
    let asks = softState.role == .leader || !isPublished || hasOlderMembers
    // A new round discards outstanding responses, so poll early only once all members have
    // responded.
    let isUrgent = hasOlderMembers && membership.oldestRelease == nil && isEveryoneAsked
    if ticks % (isUrgent ? Self.urgentTicks : Self.versionTicks) == 0, asks { askVersions() }
  }

  // MARK: - Older members

  /// Whether the cluster may have members of older releases. Every member then polls their
  /// versions, not only the leader.
  private var hasOlderMembers: Bool {
    membership.clusterVersion.flatMap(Release.init).map { $0 < Release(3, 7) } ?? false
  }

  private var isTellingRelease = false

  /// Proposes the oldest member's release, unless it is already recorded. It selects the rules by
  /// which entries are applied, so it must be replicated through Raft itself. It is added to this
  /// member's published attributes, a request that etcd understands.
  private func tellOldestRelease() {
    guard isPublished, !isTellingRelease, isEveryoneAsked,
      let oldest = membership.oldestReleaseToRecord(
        among: Array(versions.values), hasEtcd: peerGuard.assumeIsolated({ $0.hasEtcdPeer }))
    else { return }
    isTellingRelease = true
    propose(oldestRelease: oldest) { [inbox] _ in inbox.send(.releaseTold) }
  }

  private var toldLockRules: Bool?

  private func tellLockRules() {
    let areStamped = peerGuard.assumeIsolated { $0.allPeersStampLocks }
    if areStamped != toldLockRules { servers.send(.allMembersStampLocks(areStamped)) }
    toldLockRules = areStamped
  }

  private var toldTokenCount = false

  private func tellTokenCount() {
    let areThere = versions.values.contains {
      $0.major == 3 && $0.minor == 5 && $0.patch < 3
    }
    guard areThere != toldTokenCount, areThere || isEveryoneAsked else { return }
    toldTokenCount = areThere
    servers.send(.tokensCountFromEntry(areThere))
  }

  // MARK: - Publishing

  /// Tells the cluster this member's name and addresses, which may have changed since its last start.
  private func publish() {
    guard !isPublished, !isPublishing, softState.leader != 0,
      membership[id: member] != nil
    else { return }
    // Wait until the versions are known, because an etcd 3.4 member understands only the legacy
    // request.
    let others = membership.members.filter { $0.id != member }
    // Cluster version 3.0 says nothing about the members, but one that hangs must not stop a start.
    let hasWaited = membership.clusterVersion != nil && ticks - versionSeenAt > Self.versionTicks
    guard others.isEmpty || isEveryoneAsked || membership.decidedVersion != nil || hasWaited else {
      if round == 0 { askVersions() }
      return
    }
    isPublishing = true
    propose { [inbox] in inbox.send(.published($0)) }
  }

  private func propose(
    oldestRelease: Release? = nil, _ done: @escaping @Sendable (Bool) -> Void
  ) {
    let published = PublishedMember(
      id: member, name: configuration.name, clientURLs: clientURLs, oldestRelease: oldestRelease)
    if needsLegacyForm {
      propose(
        .memberAttributes(id: 0, member: member, attributes: published.attributesJSON), done)
    } else {
      propose(.clusterMemberAttributesSet, published.encoded, done)
    }
  }

  private var clientURLs: [String] { configuration.advertiseClientURLs.map(\.description) }

  private func propose(
    _ kind: InternalRequestEnvelope.Kind, _ payload: Bytes,
    _ done: @escaping @Sendable (Bool) -> Void
  ) {
    peerGuard.assumeIsolated { $0.willPublish() }
    servers.send(.propose(kind, payload) { done($0.isMessage) })
  }

  private func propose(_ request: LegacyRequest, _ done: @escaping @Sendable (Bool) -> Void) {
    peerGuard.assumeIsolated { $0.willPublish() }
    servers.send(.proposeLegacy(request) { done($0.isMessage) })
  }

  private var needsLegacyForm: Bool {
    let cluster = membership.clusterVersion.flatMap(Release.init)
    // Each round of questions begins without versions, so earlier answers count as well.
    let earlier =
      membership.decidedVersion == nil
      ? membership.members.compactMap { lastAnswers[$0.id]?.version } : []
    let reported: [Release] = earlier + versions.values
    let known = reported.filter { !$0.isImitated } + (cluster.map { [$0] } ?? [])
    // Cluster version 3.0 only means that some member's version could not be queried.
    return known.contains { $0 < Release(3, 5) && $0 > Release(3, 0) }
  }

  private func published(_ succeeded: Bool) {
    isPublishing = false
    guard succeeded else {
      log.warn("failed to publish local member to cluster through raft; trying again")
      return
    }
    isPublished = true
    let urls = clientURLs.joined(separator: " ")
    log.info(
      "published local member to cluster through raft", ("local-member-id", member.hex),
      ("local-member-attributes", "{Name:\(configuration.name) ClientURLs:[\(urls)]}"))
    applyAuthFile()
  }

  /// Clients wait for this step, so that none is served before authentication is enabled.
  private func applyAuthFile() {
    retriesAuthFile = false
    guard let authFile else { return serve() }
    authFile.inbox.send(.start(besideEtcd34: needsLegacyForm))
  }

  private func serve() {
    servers.send(.serve)
    // Test fixtures, such as those of Testcontainers, wait for one of these two lines of etcd.
    log.info("grpc service status changed", ("service", ""), ("status", "SERVING"))
    log.info("ready to serve client requests")
    ServiceManager.current?.notify("READY=1")
    let http = configuration.listenClientHTTPURLs
    tellServing(configuration.listenClientURLs, http.isEmpty ? "grpc+http" : "grpc")
    tellServing(http, "http")
  }

  private func tellServing(_ addresses: [EtcdURL], _ traffic: String) {
    for address in addresses {
      log.info(
        address.usesTLS
          ? "serving client traffic securely"
          : "serving client traffic insecurely; this is strongly discouraged!",
        ("traffic", traffic), ("address", address.socketPath ?? address.authority))
    }
  }

  // MARK: - Cluster version

  private var isEveryoneAsked: Bool { round > 0 && answers >= membership.members.count - 1 }

  private func askVersions() {
    round += 1
    answers = 0
    versions = [:]
    versions[member] = configuration.wayBack.target.reportedVersion(in: membership)
    for record in membership.members where record.id != member {
      askVersion(of: record)
    }
    decideVersion()
  }

  private func askVersion(of record: MemberRecord) {
    guard let url = record.peerURLs.first else { return }
    peers.get(url, path: "/version") { [inbox, round] result in
      let answer = try? result.get()
      let text = answer.map { String(decoding: $0.body, as: UTF8.self) }
      inbox.send(.version(record.id, answer?.status == 200 ? text : nil, round: round))
    }
  }

  private func answered(_ id: MemberID, _ body: String?) {
    answers += 1
    if let body, let version = version(of: id, in: body) { versions[id] = version }
    publish()
    decideVersion()
    tellTokenCount()
    tellOldestRelease()
  }

  private func version(of id: MemberID, in body: String) -> Release? {
    if let last = lastAnswers[id], last.body == body { return last.version }
    guard let version = Release.server(in: body) else { return nil }
    lastAnswers[id] = (body, version)
    return version
  }

  /// Proposes a cluster version if one is due. The first is the lowest of all members, or 3.0.0 if
  /// one is unreachable. Later it changes only if all members have responded.
  private func decideVersion() {
    guard softState.role == .leader, !isSettingVersion,
      isEveryoneAsked, !membership.members.isEmpty
    else { return }
    let all = membership.members.compactMap { versions[$0.id] }
    let isComplete = all.count == membership.members.count
    guard let lowest = all.min() else { return }
    let current = membership.clusterVersion.flatMap(Release.init)
    var target = isComplete ? Release(lowest.major, lowest.minor) : Release(3, 0)
    if let current, isComplete, let downgrade = membership.downgrade,
      current.isEnd(of: downgrade, for: all)
    {
      return endDowngrade(downgrade)
    }
    if let current {
      guard isComplete,
        let successor = current.successor(lowest: target, downgrade: membership.downgrade)
      else { return }
      target = successor
      log.info(
        "updating cluster version", ("from", current.description), ("to", target.description))
    } else {
      log.info("setting up initial cluster version", ("cluster-version", target.description))
    }
    isSettingVersion = true
    if needsLegacyForm {
      propose(.clusterVersion(id: 0, version: target.description), versionSet)
    } else {
      let request = Membershippb_ClusterVersionSetRequest.with { $0.ver = target.description }
      guard let bytes: Bytes = try? request.serializedBytes() else { return }
      propose(.clusterVersionSet, bytes, versionSet)
    }
  }

  /// Finishes a downgrade. Tools wait for this message in the leader's server log.
  private func endDowngrade(_ downgrade: DowngradeInfo) {
    log.info("the cluster has been downgraded", ("cluster-version", downgrade.targetVersion))
    isSettingVersion = true
    // A request without fields: not enabled.
    propose(.downgradeInfoSet, [], versionSet)
  }

  private var versionSet: @Sendable (Bool) -> Void {
    { [inbox] in inbox.send(.versionSet($0)) }
  }
}
