// Asking a member what it is: one small GET /metrics.

import ApusActors
import ApusBase
import ApusConfiguration
import ApusHTTP
import ApusHTTP1
import ApusTLS
import Glibc

/// What a member's metrics say about its place in the cluster. They need no login.
struct ProbedFigures: Equatable {
  /// The bounds of the histogram of granted leases, in seconds, as far as faults outlast them.
  private static let leaseBounds = [1, 2, 4, 8, 16, 32, 64]

  let role: MemberRole
  /// Nil for etcd, which has no such metric.
  let term: Int?
  /// No lease that this process has seen granted is longer, apart from those beyond the bounds.
  let leaseSeconds: Int

  /// - Parameter text: in the format of Prometheus.
  init?(metrics text: [UInt8]) {
    let lines = [UInt8(ascii: "\n")] + text + [0]
    // Splitting all lines would hold up the loop, and with it any relayed traffic.
    func value(_ series: String) -> Double? {
      let start = "\n\(series) "
      return lines.withUnsafeBytes { bytes in
        bytes.assumingMemoryBound(to: CChar.self).baseAddress.flatMap { strstr($0, start) }
          .map { strtod($0 + start.utf8.count, nil) }
      }
    }
    guard let leads = value("etcd_server_is_leader") else { return nil }
    let follower: MemberRole = value("etcd_server_is_learner") == 1 ? .learner : .follower
    role = leads == 1 ? .leader : value("etcd_server_has_leader") == 0 ? .leaderless : follower
    term = value("apus_raft_term").map { Int(saturating: $0) }
    let counts = Self.leaseBounds.map {
      value("etcd_debugging_lease_ttl_total_bucket{le=\"\($0)\"}") ?? 0
    }
    leaseSeconds = zip(Self.leaseBounds, counts).first { $1 > 0 && $1 == counts.last }?.0 ?? 0
  }
}

/// One request to one member. Loop thread only.
final class MetricsProbe {
  typealias Completion = (ProbedFigures?) -> Void

  private static let timeout: Duration = .seconds(1)

  private var completion: Completion?
  private var connection: StreamConnection?

  /// Asks a member.
  ///
  /// - Parameter completion: called once on the loop, with nil if no answer came in a second.
  static func ask(_ target: ProbeTarget, loop: EventLoop, completion: @escaping Completion) {
    let probe = MetricsProbe(completion)
    let url = target.url
    let host = url.dialedHost
    // The callbacks keep the probe alive; the timer's is the last to let go.
    let timer = LoopTimer(loop: loop) { probe.finish(nil) }
    timer.schedule(after: timeout)
    Connector.connect(
      to: .tcp(host: host, port: url.port), timeout: timeout, loop: loop,
      security: target.certificates.map { TLSDialer(source: $0, serverName: host) }
    ) { result in
      guard case .success(let connection) = result else {
        timer.cancel()
        return probe.finish(nil)
      }
      probe.send(connection, host: url.authority, timer)
    }
  }

  private init(_ completion: @escaping Completion) { self.completion = completion }

  private func send(_ connection: StreamConnection, host: String, _ timer: LoopTimer) {
    guard completion != nil else { return connection.close() }
    self.connection = connection
    let fetch = HTTP1Fetch("/metrics", host: host) { outcome in
      timer.cancel()
      guard case .success(let (head, body)) = outcome, head.status == 200 else {
        return self.finish(nil)
      }
      self.finish(ProbedFigures(metrics: body))
    }
    connection.startReading(onBytes: fetch.receive, onEnd: { _ in fetch.receiveEnd() })
    connection.write(fetch.request)
  }

  private func finish(_ figures: ProbedFigures?) {
    connection?.close()
    connection = nil
    guard let completion else { return }
    self.completion = nil
    completion(figures)
  }
}
