import ApusActors
import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusConfiguration
import ApusHTTP
import ApusObservability
import ApusPeerTransport
import Glibc
import Synchronization

/// Responds to peers, health checks and metrics requests while a process waits for its admission,
/// and ends the process on a signal. ``MemberStart`` closes its ports.
final class ApplicantServer: ApplicantDisplay {
  private let configuration: MemberConfiguration
  private let metrics: MemberMetrics
  private let loop: EventLoop
  private let log: EtcdLogger
  private let obstacles: Mutex<ObstacleLog>

  init(_ configuration: MemberConfiguration, metrics: MemberMetrics, runtime: LoopRuntime) {
    self.configuration = configuration
    self.metrics = metrics
    loop = runtime.loop
    log = runtime.log.named("autopilot")
    obstacles = Mutex(ObstacleLog(metrics: metrics.autopilot, log: log))
  }

  func open(for start: StartPlanner, because cause: RejoinCause?) throws {
    if let cause {
      log.warn(
        "the member cannot run on its data, and rejoins by itself once a leader holds all of it. "
          + "Leave the files in place, because they may be the last copy",
        ("reason", cause.reason))
    }
    metrics.damage.isWALDamaged.set(cause?.isDamage == true)
    let server = try StandbyServer(configuration: configuration, log: log, loop: loop) { [log] in
      log.info(
        "received signal; shutting down", ("signal", $0 == SIGINT ? "interrupt" : "terminated"))
      log.sink.flush()
      _exit(MemberProgram.end(bySignal: $0, log))
    }
    try server.listenForPeers { request, _ in Self.respond(to: request, start) }
    try server.listenForClients(metrics: metrics) {
      let obstacle = start.assumeIsolated { $0.application?.obstacle } ?? .admission
      // An orchestrator waits for readiness before it deletes a member that was asked to leave.
      return StandbyServer.Condition(
        failedCheck: obstacle == .left ? nil : "membership",
        reason: "NOT A MEMBER: \(obstacle.explanation)")
    }
  }

  func show(_ obstacle: Obstacle?, silent: [String]) {
    if obstacle == .left { ServiceManager.current?.notify("READY=1") }
    if obstacle == nil { metrics.damage.isWALDamaged.set(false) }
    metrics.damage.historiesDiffer.set(obstacle == .otherHistory)
    obstacles.withLock { $0.note(obstacle.map { (configuration.name, $0) }, silent: silent) }
  }

  private static func respond(to request: HTTP1RequestHead, _ start: StartPlanner)
    -> StandbyServer.Response
  {
    if request.path == Report.path, let report = start.assumeIsolated({ $0.application?.report }) {
      return .init(status: 200, body: report.peerJSON, contentType: "application/json")
    }
    if request.path.hasPrefix("/raft"), let urls = request.headers.first("X-PeerURLs") {
      start.assumeIsolated { $0.called(byMemberAt: urls.split(separator: ",").map(String.init)) }
    }
    return .init(status: 503, body: Bytes("this process is not a member of a cluster yet\n".utf8))
  }
}
