import ApusActors
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusConfiguration
import ApusHTTP
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import Glibc

/// What a damaged member becomes: a process that takes no part in the cluster, reports the damage
/// over HTTP, and runs the ``StandbyRepair``.
///
/// An exit would make a supervisor start the member again and again, and leave nothing to monitor.
struct DamageStandby {
  private var configuration: MemberConfiguration
  private let log: EtcdLogger
  private let damage: Damage

  init(_ damage: Damage, _ configuration: MemberConfiguration, log: EtcdLogger) {
    (self.damage, self.configuration, self.log) = (damage, configuration, log)
    // The flag was meant for the program's first run, and would disable the repair.
    self.configuration.forceNewCluster = false
  }

  /// - Returns: the signal that has ended it.
  func run() throws -> Int32 {
    let metrics = MemberMetrics(rpcs: GRPCMetrics.api)
    let (gauge, label) =
      switch damage.kind {
      case .history: (metrics.damage.historiesDiffer, "OTHER HISTORY")
      case .wal: (metrics.damage.isWALDamaged, "WAL DAMAGED")
      case .store, .values, .missingFiles: (metrics.damage.isDamaged, "STORE DAMAGED")
      }
    gauge.set(true)
    let loop = try EventLoop()
    var received: Int32 = 0
    let server = try StandbyServer(configuration: configuration, log: log, loop: loop) { signal in
      received = signal
      loop.stop()
    }
    let condition = StandbyServer.Condition(
      failedCheck: "data_corruption",
      reason: "\(label): the member is in standby")
    try server.listenForClients(metrics: metrics) { condition }
    log.error(
      "the member is in standby because its \(damage.summary); it serves only health "
        + "checks and metrics", ("error", damage.reason))
    ServiceManager.current?.notify("READY=1\nSTATUS=In standby: the \(damage.summary)")
    let dialing = server.security.dialing
    let files = StandbyFiles(configuration.directory, log: log) { listedPeers(dialing) }
    if damage.kind == .store { offerRecords(of: files, on: server) }
    // The thread is not joined, because the repair survives an exit at any point.
    let runtime = LoopRuntime(
      loop: loop, thread: try ThreadExecutor(name: "apus-repair"), dialing: dialing, log: log)
    let repair = StandbyRepair(
      damage, configuration, disk: files, metrics: metrics.damage, runtime: runtime)
    runtime.spawn { finish(try await repair.run()) }
    loop.run()
    return received
  }

  private func offerRecords(of files: StandbyFiles, on server: StandbyServer) {
    do {
      try server.listenForPeers { request, body in
        let response = files.respond(path: request.path, body: body)
        return .init(
          status: response.status, body: response.body, contentType: "application/octet-stream")
      }
    } catch {
      log.warn("cannot offer intact records to other members", ("error", "\(error)"))
    }
  }

  private func listedPeers(_ dialing: PeerDialer) -> [String] {
    do {
      return try InitialClusterSource(configuration: configuration, log: log)
        .peerURLs(dialing: dialing)
    } catch {
      log.warn(
        "cannot discover the other members; if this lasts, replace the --discovery-* flags with "
          + "--initial-cluster, and restart this member", ("error", "\(error)"))
      return []
    }
  }

  private func finish(_ outcome: StandbyRepair.Outcome) {
    switch outcome {
    case .restart: ProcessRestart.executeOrExit(because: .resume, log: log)
    case .rejoin(let reason):
      MemberProcessHost(configuration: configuration, log: log)
        .rejoin(RejoinCause(reason, isDamage: true))
    case .exit:
      log.fatal("the member cannot start", ("error", damage.reason))
      _exit(1)
    }
  }
}
