import ApusActors
import ApusAutopilot
import ApusBase
import ApusConfiguration
import ApusHTTP
import ApusObservability
import ApusPeerTransport
import Glibc
import Synchronization

/// Runs an ``Applicant`` until it may found or join a cluster. Meanwhile another thread responds to
/// peers, health checks and metrics requests, and ends the process on a signal.
final class Application: Sendable {
  /// A place in a cluster.
  struct Admission {
    let view: ClusterView
    let id: MemberID
    let isFounder: Bool
  }

  private let configuration: MemberConfiguration
  private let settings: AutopilotSettings
  private let metrics: MemberMetrics
  private let log: EtcdLogger
  private let applicant: Mutex<Applicant>

  init(
    configuration: MemberConfiguration, ticket: Ticket, metrics: MemberMetrics, log: EtcdLogger
  ) {
    self.configuration = configuration
    self.metrics = metrics
    self.log = log.named("autopilot")
    settings = AutopilotSettings(configuration)
    applicant = Mutex(
      Applicant(settings: settings, ticket: ticket, seed: UInt64.random(in: 0...UInt64.max)))
  }

  var ticket: Ticket { applicant.withLock { $0.ticket } }

  /// Blocks. All ports are closed again when it returns.
  func waitForAdmission() throws -> Admission {
    let file = TicketFile(configuration.directory)
    let loop = try EventLoop()
    let server = try listen(on: loop)
    var saved = ticket
    try file.write(saved)
    try loop.start(name: "apus-standby")
    defer { loop.stopAndJoin() }
    var obstacles = ObstacleLog(metrics: metrics.autopilot, log: log)
    defer { obstacles.note(nil) }
    while true {
      let (urls, request) = applicant.withLock { ($0.beginRound(now: .now), $0.report) }
      let responses = try ask(urls, request, server.security.dialing)
      let decision = try applicant.withLock { applicant in
        let decision = applicant.endRound(responses: responses, now: .now)
        // Under the lock, so that no peer learns an ID that a crash could make this process forget.
        if applicant.ticket != saved { try file.write(applicant.ticket) }
        saved = applicant.ticket
        return decision
      }
      switch decision {
      case .found(let view, let id): return Admission(view: view, id: id, isFounder: true)
      case .join(let view, let id): return Admission(view: view, id: id, isFounder: false)
      case .wait(let obstacle):
        if obstacle == .left { ServiceManager.current?.notify("READY=1") }
        obstacles.note(
          (configuration.name, obstacle), silent: urls.filter { responses[$0] == nil })
      }
      usleep(UInt32(settings.pollInterval.wholeMilliseconds) * 1000)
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
      let obstacle = applicant.withLock { $0.obstacle }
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
        status: 200, body: applicant.withLock { $0.report }.json, contentType: "application/json")
    }
    if request.path.hasPrefix("/raft"), let urls = request.headers.first("X-PeerURLs") {
      applicant.withLock {
        $0.called(byMemberAt: urls.split(separator: ",").map(String.init), now: .now)
      }
    }
    return .init(status: 503, body: Bytes("this process is not a member of a cluster yet\n".utf8))
  }
}
