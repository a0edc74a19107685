import ApusAutopilot
import ApusBootstrap
import ApusConfiguration
import ApusHTTP
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import RaftActor
import StoreActor

/// The actors of a running member whose work is written as `async` functions. All run on the loop.
final class SlowProtocols: Sendable {
  let peerGuard: PeerGuard
  let publisher: Publisher
  let autopilot: AutopilotRunner
  /// Nil without `--permanent-learner` or `--serving-learner`.
  let learner: LearnerMonitor?
  private let damage: DamageMonitor
  private let peers: PeerTransport
  /// The tasks that end when a shutdown begins. The guard is needed for as long as Raft runs.
  private let tasks: [Task<Void, Never>]

  init(
    _ wiring: MemberWiring, _ raft: RaftNode, _ store: KVStore, _ peers: PeerTransport,
    _ peerMetrics: PeerMetrics, _ events: EventRecorder
  ) {
    func runtime(_ log: EtcdLogger) -> LoopRuntime {
      LoopRuntime(loop: wiring.loop, dialing: wiring.security.dialing, log: log)
    }
    let host = MemberProtocolHost(wiring, raft, store, peers, peerMetrics, events)
    let main = runtime(wiring.log)
    self.peers = peers
    peerGuard = PeerGuard(wiring.storage.start, host: host, runtime: main)
    publisher = Publisher(host: host, peerGuard: peerGuard, runtime: main)
    damage = DamageMonitor(
      host: host, disk: ServingFiles(wiring.storage.backend, host: host, runtime: host.files),
      kin: peerGuard, runtime: main)
    autopilot = AutopilotRunner(
      AutopilotSettings(wiring.configuration), host: host, metrics: wiring.metrics.autopilot,
      runtime: runtime(wiring.log.named("autopilot")),
      needsRepair: { [damage] in damage.assumeIsolated { $0.needsRepair } })
    learner =
      wiring.configuration.isPermanentLearner
      ? LearnerMonitor(host: host, metrics: wiring.metrics.setup, runtime: main) : nil
    let corruption = CorruptionChecker(
      host: host, kin: peerGuard, runtime: runtime(wiring.log.named("corruption")))
    main.spawn { [peerGuard] in try await peerGuard.run() }
    tasks = [
      main.spawn { [publisher] in try await publisher.run() },
      main.spawn { [damage] in try await damage.run() },
      main.spawn { [autopilot] in try await autopilot.run() },
      main.spawn { try await corruption.run() },
      main.spawn { [learner] in try await learner?.run() },
    ]
  }

  func cancel() {
    for task in tasks { task.cancel() }
    autopilot.assumeIsolated { $0.shutdownBegan() }
  }

  /// Returns false if the request is not for one of these actors. Call it on the loop.
  func serve(_ request: PeerRequest) -> Bool {
    switch request.path {
    case Report.path:
      respond(to: request, autopilot.assumeIsolated { $0.respond(to: request.body) })
    case HistoryReport.path:
      respond(to: request, PeerResponse(json: peerGuard.assumeIsolated { $0.report }))
    case RepairEndpoint.condition, RepairEndpoint.snapshot, RepairEndpoint.records:
      guard request.method == "GET" else { return false }
      damage.runtime.spawn { [self] in
        respond(to: request, await damage.respond(path: request.path, body: request.body))
      }
    default: return false
    }
    return true
  }

  private func respond(to request: PeerRequest, _ response: PeerResponse) {
    peers.respond(
      id: request.id, status: response.status, headers: response.headers.fields, body: response.body
    )
  }
}
