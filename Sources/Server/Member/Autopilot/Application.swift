import ApusActors
import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusConfiguration
import ApusHTTP
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import Glibc
import Synchronization

/// Runs an ``AutomaticStart`` until it may found or join a cluster. Meanwhile another thread responds to
/// peers, health checks and metrics requests, and ends the process on a signal.
final class Application: Sendable {
  private let configuration: MemberConfiguration
  private let settings: AutopilotSettings
  private let metrics: MemberMetrics
  private let log: EtcdLogger
  private let start: Mutex<AutomaticStart>

  init(
    _ start: AutomaticStart, configuration: MemberConfiguration, metrics: MemberMetrics,
    log: EtcdLogger
  ) {
    self.start = Mutex(start)
    self.configuration = configuration
    self.metrics = metrics
    self.log = log.named("autopilot")
    settings = AutopilotSettings(configuration)
  }

  /// Blocks. All ports are closed again when it returns.
  func waitForAdmission() throws -> AutomaticStart.Admission {
    let cause = start.withLock { $0.cause }
    if let cause {
      log.warn(
        "the member cannot run on its data, and rejoins by itself once a leader holds all of it. "
          + "Leave the files in place, because they may be the last copy",
        ("reason", cause.reason))
    }
    metrics.damage.isWALDamaged.set(cause?.isDamage == true)
    let loop = try EventLoop()
    let dialing = try listen(on: loop).security.dialing
    try loop.start(name: "apus-standby")
    var obstacles = ObstacleLog(metrics: metrics.autopilot, log: log)
    defer {
      loop.stopAndJoin()
      obstacles.note(nil)
      metrics.damage.isWALDamaged.set(false)
      metrics.damage.historiesDiffer.set(false)
    }
    while true {
      let (urls, request) = start.withLock { ($0.beginRound(now: .now), $0.report) }
      let responses = try ask(urls, request, dialing)
      let histories = try HistoryReport.survey(
        from: cause == nil ? [] : urls.filter { responses[$0]?.member != nil }, dialing: dialing,
        timeout: settings.pollTimeout)
      switch try start.withLock({
        try $0.endRound(responses: responses, histories: histories, now: .now)
      }) {
      case .admitted(let admission): return admission
      case .examineAgain:
        log.info("examining the data directory again")
        // The flag has had no data to act on yet.
        ProcessRestart.executeOrExit(
          setting: configuration.forceNewCluster ? ProcessRestart.asByOperator : [:], log: log)
      case .wait(let obstacle):
        if obstacle == .left { ServiceManager.current?.notify("READY=1") }
        metrics.damage.historiesDiffer.set(obstacle == .otherHistory)
        obstacles.note((configuration.name, obstacle), silent: urls.filter { responses[$0] == nil })
      }
      blockThread(for: settings.pollInterval)
    }
  }

  private func ask(
    _ urls: [String], _ request: Report, _ dialing: PeerDialer
  ) throws -> [String: Report] {
    var reports: [String: Report] = [:]
    var unasked = urls.compactMap { text in (try? EtcdURL(text)).map { (text: text, url: $0) } }
    for (path, body) in [(Report.path, request.json), (Report.fallbackPath, [])] {
      let pages = unasked.map { PeerPages.Page(url: $0.url, target: path, body: body) }
      let responses = zip(
        unasked, try PeerPages.get(pages, dialing: dialing, timeout: settings.pollTimeout))
      for (peer, response) in responses { reports[peer.text] = response.flatMap(Report.init) }
      unasked = responses.filter { $0.1?.status == 404 }.map(\.0)
    }
    return reports
  }

  // MARK: - Requests from others

  private func listen(on loop: EventLoop) throws -> StandbyServer {
    let server = try StandbyServer(configuration: configuration, log: log, loop: loop) { [log] in
      log.info(
        "received signal; shutting down", ("signal", $0 == SIGINT ? "interrupt" : "terminated"))
      log.sink.flush()
      // This thread blocks all signals, including the one that is to end the process.
      var none = sigset_t()
      sigemptyset(&none)
      pthread_sigmask(SIG_SETMASK, &none, nil)
      _exit(MemberProgram.end(bySignal: $0, log))
    }
    try server.listenForPeers(respond: respond)
    try server.listenForClients(metrics: metrics) { [self] in
      let obstacle = start.withLock { $0.obstacle }
      // An orchestrator waits for readiness before it deletes a member that was asked to leave.
      return StandbyServer.Condition(
        failedCheck: obstacle == .left ? nil : "membership",
        reason: "NOT A MEMBER: \(obstacle.explanation)")
    }
    return server
  }

  private func respond(to request: HTTP1RequestHead, _ body: Bytes) -> StandbyServer.Response {
    if request.path == Report.path {
      return .init(
        status: 200, body: start.withLock { $0.report }.json, contentType: "application/json")
    }
    if request.path.hasPrefix("/raft"), let urls = request.headers.first("X-PeerURLs") {
      start.withLock {
        $0.called(byMemberAt: urls.split(separator: ",").map(String.init), now: .now)
      }
    }
    return .init(status: 503, body: Bytes("this process is not a member of a cluster yet\n".utf8))
  }
}
