import ApusActors
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusCompatibility
import ApusConfiguration
import ApusObservability
import StoreActor

/// A message to the ``MemberController``.
enum ControllerInput: Sendable {
  case tick
  /// The published status of Raft or of the store has changed.
  case statusChanged
  case membership(Membership)
  case published
  /// Whether the cluster now has the users and roles of `--auth-file`.
  case authFileApplied(Bool)
}

/// Lets the member serve once the `Publisher` has made it known. It tells the client servers and the
/// server log what the slow protocols have learned about the other members.
actor MemberController: InboxActor {
  nonisolated let executor: any ActorExecutor
  nonisolated let inbox: Inbox<ControllerInput>
  private let member: MemberID
  private let configuration: MemberConfiguration
  private let servers: ServerInboxes
  private let protocols: SlowProtocols
  private let authFile: AuthFileApplier?
  private let log: EtcdLogger
  private var ticks = 0
  private var retriesAuthFile = false
  private var loggedVersion = ""
  private var loggedDowngrade: DowngradeInfo?
  private var toldAllRunApus: Bool?
  private var toldTokenCount = false

  init(_ wiring: MemberWiring, _ protocols: SlowProtocols, _ authFile: AuthFileApplier?) {
    member = wiring.storage.member
    configuration = wiring.configuration
    inbox = wiring.controllerInbox
    executor = wiring.loop
    servers = wiring.servers
    self.protocols = protocols
    self.authFile = authFile
    log = wiring.log
  }

  func handle(_ input: ControllerInput) {
    switch input {
    case .tick: tick()
    case .statusChanged: protocols.publisher.assumeIsolated { $0.handle(.tick) }
    case .membership(let membership):
      tellVersion(membership.versions.clusterVersion)
      tellDowngrade(membership.versions.downgrade)
    case .published: published()
    case .authFileApplied(true): serve()
    case .authFileApplied(false): retriesAuthFile = true
    }
  }

  private func tick() {
    ticks += 1
    tellWhetherAllRunApus()
    tellTokenCount()
    if retriesAuthFile, ticks % 5 == 0 { applyAuthFile() }
  }

  // MARK: - Other members

  private func tellVersion(_ version: String?) {
    guard let version, version != loggedVersion else { return }
    loggedVersion = version
    log.info("set cluster version", ("cluster-version", version))
    // Scripts and tests treat this etcd log line as the sign that a member is ready.
    let release = Release(version)?.minorText ?? version
    log.info("enabled capabilities for version", ("cluster-version", release))
  }

  private func tellDowngrade(_ downgrade: DowngradeInfo?) {
    guard let downgrade, downgrade != loggedDowngrade else { return }
    loggedDowngrade = downgrade
    if downgrade.isEnabled {
      guard let target = Release(downgrade.targetVersion), target < .oldestWayBack else {
        log.info("the cluster is being downgraded", ("target-version", downgrade.targetVersion))
        return
      }
      log.warn(
        "the cluster is being downgraded to an older release, which cannot read this member's "
          + "data; replace this member with an etcd member first, or cancel the downgrade",
        ("target-version", downgrade.targetVersion))
    } else {
      log.info("the cluster downgrade has finished or was cancelled")
    }
  }

  private func tellWhetherAllRunApus() {
    let allRunApus = protocols.peerGuard.assumeIsolated { $0.allPeersRunApus }
    if allRunApus != toldAllRunApus { servers.send(.allMembersRunApus(allRunApus)) }
    toldAllRunApus = allRunApus
  }

  private func tellTokenCount() {
    let countsFromEntry = protocols.publisher.assumeIsolated { $0.core.countsTokensFromEntry }
    if countsFromEntry != toldTokenCount { servers.send(.tokensCountFromEntry(countsFromEntry)) }
    toldTokenCount = countsFromEntry
  }

  // MARK: - Beginning to serve

  private func published() {
    tellTokenCount()
    let urls = configuration.advertiseClientURLs.map(\.description).joined(separator: " ")
    log.info(
      "published local member to cluster through raft", ("local-member-id", member.hex),
      ("local-member-attributes", "{Name:\(configuration.name) ClientURLs:[\(urls)]}"))
    applyAuthFile()
  }

  /// Clients wait for this step, so that none is served before authentication is enabled.
  private func applyAuthFile() {
    retriesAuthFile = false
    guard let authFile else { return serve() }
    let hasEtcd34 = protocols.publisher.assumeIsolated { $0.core.hasEtcd34 }
    authFile.inbox.send(.start(besideEtcd34: hasEtcd34))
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
}
