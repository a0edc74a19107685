import ApusActors
import ApusBase
import ApusConfiguration
import ApusHTTP
import ApusObservability
import ApusTLS
import Glibc
import StoreActor

/// What a member becomes when its store is too damaged to apply entries: a process that takes no part
/// in the cluster, has no file of the data directory open, and reports the damage over HTTP.
///
/// An exit would make a supervisor start the member again and again, and leave nothing to monitor.
/// This is also the place for a repair from peers: ``run()`` has the directory to itself.
final class DamageStandby {
  private static let variable = "APUS_DAMAGE_STANDBY"
  /// For a client to send its request.
  private static let requestTimeout: Duration = .seconds(5)

  /// Why this process is in standby; nil if it is an ordinary member.
  static var reason: String? { getenv(variable).map { String(cString: $0) } }

  /// Replaces the process by the same program in standby. Returns only if that fails.
  ///
  /// Damage shows on any thread, in the middle of any operation. execve(2) stops all threads at once,
  /// so that nothing is written or answered afterwards, and the files are left as after a kill.
  static func enter(reason: String) {
    guard let program = realpath("/proc/self/exe", nil) else { return }
    let environment = ProcessEnvironment.entries + ["\(variable)=\(reason)"]
    let entries: [UnsafeMutablePointer<CChar>?] = environment.map { strdup($0) }
    execve(program, CommandLine.unsafeArgv, entries + [nil])
  }

  private let configuration: MemberConfiguration
  private let log: EtcdLogger
  private let reason: String
  private let metrics = MemberMetrics(extensive: false)

  init(configuration: MemberConfiguration, log: EtcdLogger, reason: String) {
    self.configuration = configuration
    self.log = log
    self.reason = reason
    metrics.damage.isDamaged.set(true)
  }

  /// - Returns: the signal that has ended it.
  func run() throws -> Int32 {
    // The mask is inherited from the thread that met the damage.
    var none = sigset_t()
    sigemptyset(&none)
    pthread_sigmask(SIG_SETMASK, &none, nil)
    let loop = try EventLoop()
    var received: Int32 = 0
    let signals = try [SIGINT, SIGTERM].map { number in
      try SignalSource(number, loop: loop) {
        received = number
        loop.stop()
      }
    }
    let security = try MemberSecurity(configuration: configuration, log: log, offersHTTP2: false)
    let urls = configuration.listenClientURLs + configuration.listenClientHTTPURLs
    let addresses =
      security.clientListeners(urls, loop: loop, among: 1)
      + security.metricsListeners(configuration.listenMetricsURLs, loop: loop)
    let listeners = try addresses.map { address in
      try Listener.listen(
        on: address.address, loop: loop, security: address.security, onAccept: serve)
    }
    log.error(
      "the member is in standby because its store is damaged; it serves only health checks and metrics",
      ("error", reason))
    ServiceManager.current?.notify("READY=1\nSTATUS=In standby: the store is damaged")
    withExtendedLifetime((signals, listeners)) { loop.run() }
    return received
  }

  /// Answers one HTTP/1 request. A gRPC client finds the connection closed, and tries another member.
  private func serve(_ connection: StreamConnection) {
    let codec = HTTP1ServerCodec()
    var head: HTTP1RequestHead?
    let timeout = LoopTimer(loop: connection.loop) { connection.close() }
    timeout.schedule(after: Self.requestTimeout)
    connection.onClose = { timeout.cancel() }
    func receive(_ event: HTTP1ServerEvent) {
      switch event {
      case .head(let received): head = received
      case .body: break
      case .end:
        guard let request = head.take() else { return }
        connection.pauseReading()
        connection.write(response(to: request))
        connection.closeWhenFlushed()
      }
    }
    connection.startReading(
      onBytes: { bytes in
        do throws(HTTP1Error) { try codec.receive(bytes, receive) } catch { connection.close() }
      }, onEnd: { _ in connection.closeWhenFlushed() })
  }

  private func response(to request: HTTP1RequestHead) -> Bytes {
    let reason = "STORE DAMAGED: the member is in standby"
    let (status, body): (Int, Bytes) =
      switch request.path {
      case "/metrics": (200, metrics.render())
      // A restart would repair nothing.
      case "/livez": (200, Bytes("ok\n".utf8))
      case "/health": (503, Bytes("{\"health\":\"false\",\"reason\":\"\(reason)\"}\n".utf8))
      case "/readyz": (503, Bytes("[-]data_corruption failed: \(reason)\n".utf8))
      default:
        (503, Bytes("{\"error\":\"\(reason)\",\"code\":14,\"message\":\"\(reason)\"}\n".utf8))
      }
    var output: Bytes = []
    HTTP1Encoder.response(
      status: status, headers: [HTTPField("Content-Type", "text/plain; charset=utf-8")], body: body,
      keepAlive: false, omitsBody: request.method == "HEAD", to: &output)
    return output
  }
}

extension FatalExit {
  /// Damage leads to the standby; any other failure of the store ends the process.
  func end(_ error: BackendError) -> Never {
    if error.isDamage {
      log.error("the store is damaged; the member stops serving", ("error", "\(error)"))
      log.sink.flush()
      DamageStandby.enter(reason: "\(error)")
    }
    end("\(error)")
  }
}
