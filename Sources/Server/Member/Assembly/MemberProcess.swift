import ApusActors
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusCompatibility
import ApusConfiguration
import ApusHTTP
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import EtcdAPI
import Glibc
import RaftActor
import StoreActor

/// One member from start to end: runs the ``MemberStart``, creates its threads, and runs the event
/// loop until it is asked to stop. ``MemberWiring`` places the actors on those threads and connects them.
final class MemberProcess {
  /// As given, until ``MemberStart`` has returned the one that applies.
  private var configuration: MemberConfiguration
  private let log: EtcdLogger
  private let metrics: MemberMetrics

  /// Sets up the metrics. The member starts with ``run(after:)``.
  init(configuration: MemberConfiguration, log: EtcdLogger) {
    self.configuration = configuration
    self.log = log
    metrics = MemberMetrics(rpcs: GRPCMetrics.api, extensive: configuration.extensiveMetrics)
    metrics.server.quotaBackendBytes.set(configuration.quotaBackendBytes)
    metrics.setup.setDirectories(
      data: configuration.directory.store, wal: configuration.directory.wal)
    metrics.setup.hasForceFlag.set(configuration.forceNewCluster)
    metrics.setup.report(configuration)
    metrics.autopilot.isEnabled.set(configuration.membership == .auto)
    metrics.autopilot.leaderPriority.set(configuration.leaderPriority)
    for gate in FeatureGates.Gate.allCases {
      metrics.info.setFeature(
        gate.rawValue, stage: gate.stage, isEnabled: configuration.featureGates.isEnabled(gate))
    }
  }

  /// Runs the member. Returns the signal that stopped it, or 0 if it was removed from the cluster.
  ///
  /// - Throws: the reason why the member cannot start, for the server log.
  func run(after restart: RestartReason?) throws -> Int32 {
    describeStart()
    let auth = try makeAuth()
    let authPlan = try AuthPlan(path: configuration.authFile, bcryptCost: auth.bcryptCost)
    let audit = try configuration.audit.map {
      try AuditSettings($0, memberName: configuration.name, metrics: metrics, log: log)
    }
    let security = try MemberSecurity(configuration: configuration, log: log)
    let backup = try configuration.backup.map { try MemberBackup($0, log: log) }
    let storage = try start(after: restart, security.dialing, backup)
    log.info(
      storage.isNew ? "starting local member" : "restarting local member",
      ("local-member-id", storage.member.hex), ("cluster-id", storage.cluster.hex),
      ("commit-index", storage.hardState.commit), ("applied-index", storage.applied),
      ("current-revision", storage.revision))
    metrics.info.setMemberID(storage.member.hex)

    let loop = try EventLoop()
    let threads = ClientThreads(wanted: configuration.ioThreads, processors: Processors.count)
    let clientLoops = try (0..<threads.extraCount).map { _ in try EventLoop() }
    let logThread = try ThreadExecutor(name: "apus-log")
    let storeThread = try ThreadExecutor(name: "apus-store")
    let backendThread = try ThreadExecutor(name: "apus-backend")
    // Shutdown does not wait for this thread. The next start removes any partly written file.
    let exportThread = try ThreadExecutor(name: "apus-export")
    let jsonThread = try ThreadExecutor(name: "apus-json")
    let metricsThread = try ThreadExecutor(name: "apus-metrics")
    security.monitor.start(metrics.certificates, loop: loop, worker: metricsThread)
    let exporter = configuration.tracing.flatMap { SpanExporter($0, metrics: metrics, log: log) }
    let wiring = MemberWiring(
      configuration: configuration, storage: storage,
      snapshotDirectory: configuration.directory.snapshots,
      loop: loop, clientLoops: clientLoops, logThread: logThread, storeThread: storeThread,
      backendThread: backendThread,
      exportThread: exportThread, jsonThread: jsonThread, metricsThread: metricsThread,
      log: log, metrics: metrics, security: security, fatal: FatalExit(log: log), auth: auth,
      authPlan: authPlan, backup: backup, audit: audit, spans: exporter?.queue,
      servers: ServerInboxes(threads))
    let member = try wiring.start()
    for (index, loop) in clientLoops.enumerated() { try loop.start(name: "apus-io-\(index + 1)") }
    loop.run()
    for loop in clientLoops { loop.stopAndJoin() }
    logThread.stop()
    storeThread.stop()
    backendThread.stop()
    backup?.finish()
    member.wayBack.finish()
    exporter?.finish()
    return member.signal
  }

  /// Returns only if the process becomes a member.
  private func start(after restart: RestartReason?, _ dialing: PeerDialer, _ backup: MemberBackup?)
    throws -> MemberStorage
  {
    let fatal = FatalExit(log: log)
    let backupCheck = backup?.foundingCheck(token: configuration.initialClusterToken)
    let outcome = try LoopRuntime.run(dialing: dialing, log: log) {
      [configuration, metrics] runtime in
      try await MemberStart.run(
        configuration, after: restart, backup: backupCheck,
        display: ApplicantServer(configuration, metrics: metrics, runtime: runtime),
        runtime: runtime,
        failed: { fatal.end($0) })
    }
    switch outcome {
    case .standby(let damage): fatal.end(damage)
    case .again(let reason): ProcessRestart.executeOrExit(because: reason, log: log)
    case .member(let storage, let applied):
      configuration = applied
      return storage
    }
  }

  /// Sets up client authentication. Shutdown does not wait for the threads that check passwords.
  private func makeAuth() throws -> ServerAuth {
    let options: AuthTokenOptions
    let provider: ServerAuth.Provider
    do throws(AuthTokenOptions.Failure) {
      options = try AuthTokenOptions(configuration.authToken)
      provider = try ServerAuth.Provider(options)
    } catch {
      log.warn(
        "failed to create token provider", ("error", error.description),
        ("reason", error.reason ?? ""))
      throw error
    }
    switch options {
    case .simple: log.warn("simple token is not cryptographically signed")
    case .jwt(let options) where !options.unknown.isEmpty:
      log.warn("unknown JWT options", ("keys", options.unknown))
    default: break
    }
    metrics.setup.authToken.series(provider.metricLabels).set(1)
    var cost = configuration.bcryptCost
    if !Bcrypt.costs.contains(cost) {
      log.warn(
        "use default bcrypt cost instead of the invalid given cost",
        ("min-cost", Bcrypt.costs.lowerBound), ("max-cost", Bcrypt.costs.upperBound),
        ("default-cost", Bcrypt.defaultCost), ("given-cost", cost))
      cost = Bcrypt.defaultCost
    }
    return ServerAuth(
      provider: provider, tokens: SharedTokens(ttl: configuration.authTokenTTL),
      workers: try PasswordWorkers(), bcryptCost: cost,
      usesCertificateNames: configuration.clientSecurity.clientCertAuth)
  }

  private func describeStart() {
    log.info(
      "Initialize and start etcd server", ("name", configuration.name),
      ("data-dir", configuration.dataDirectory), ("apus-version", ProductVersion.apus),
      ("api-version", Release.own.description))
    log.info(
      "starting an etcd server", ("etcd-version", Release.own.description),
      ("listen-client-urls", configuration.listenClientURLs),
      ("listen-peer-urls", configuration.listenPeerURLs),
      ("advertise-client-urls", configuration.advertiseClientURLs),
      ("initial-advertise-peer-urls", configuration.advertisePeerURLs),
      ("heartbeat-interval", configuration.heartbeatInterval),
      ("election-timeout", configuration.electionTimeout),
      ("snapshot-count", configuration.snapshotCount),
      ("snapshot-catchup-entries", configuration.snapshotCatchupEntries),
      ("quota-backend-bytes", configuration.quotaBackendBytes))
  }
}
