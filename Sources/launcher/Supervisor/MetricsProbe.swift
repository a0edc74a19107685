// Asking a member what it is: one small GET /metrics.

import ApusActors
import ApusConfiguration
import ApusHTTP
import ApusHTTP1
import ApusTLS

/// What a member's metrics say about its place in the cluster.
enum MetricsAnswer {
  /// The role in Prometheus text.
  static func role(inMetrics text: [UInt8]) -> MemberRole? {
    var values: [String: Bool] = [:]
    for line in text.split(separator: UInt8(ascii: "\n")) where line.starts(with: prefix) {
      let words = String(decoding: line, as: UTF8.self).split(separator: " ")
      if words.count == 2 { values[String(words[0])] = Double(words[1]) == 1 }
    }
    guard let leads = values["etcd_server_is_leader"] else { return nil }
    if leads { return .leader }
    if values["etcd_server_has_leader"] == false { return .leaderless }
    return values["etcd_server_is_learner"] == true ? .learner : .follower
  }

  private static let prefix = Array("etcd_server_".utf8)
}

/// One request to one member. Loop thread only.
final class MetricsProbe {
  typealias Completion = (MemberRole?) -> Void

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
      self.finish(MetricsAnswer.role(inMetrics: body))
    }
    connection.startReading(onBytes: fetch.receive, onEnd: { _ in fetch.receiveEnd() })
    connection.write(fetch.request)
  }

  private func finish(_ role: MemberRole?) {
    connection?.close()
    connection = nil
    guard let completion else { return }
    self.completion = nil
    completion(role)
  }
}
