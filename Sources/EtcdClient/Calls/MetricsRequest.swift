// What a member's /metrics page says.

import ApusActors
import ApusHTTP
import ApusTLS
import EtcdAPI

/// A member's page of metrics, and what its way here tells about the member.
package struct MetricsAnswer: Sendable {
  /// Prometheus' text form.
  package let text: String
  /// The line `Date` of the answer; nil if the member does not tell the time.
  package let date: String?
}

package struct MetricsScrape: Sendable {
  package let page: Result<MetricsAnswer, EtcdClientError>
  /// When the certificate of the TLS handshake expires, in seconds since 1970. It is known even if
  /// the port serves no metrics.
  package var certificateEnd: Int64?
}

extension EtcdClient {
  /// Reads `/metrics` of one member, by plain HTTP at its client address.
  package func metrics(
    endpoint: Endpoint, timeout: Duration = .seconds(5)
  ) async throws(EtcdClientError) -> MetricsAnswer {
    try await scrape(endpoint: endpoint, timeout: timeout).page.get()
  }

  package func scrape(endpoint: Endpoint, timeout: Duration) async -> MetricsScrape {
    let core = self.core
    return await withCheckedContinuation { continuation in
      let isAccepted = core.submit {
        MetricsRequest.send(to: endpoint, pool: core.pool, timeout: timeout) {
          continuation.resume(returning: $0)
        }
      }
      if !isAccepted { continuation.resume(returning: MetricsScrape(page: .failure(.closed))) }
    }
  }
}

/// One request on a connection of its own. Loop thread only.
private final class MetricsRequest: ClientOperation {
  typealias Outcome = Result<MetricsAnswer, EtcdClientError>

  private let pool: ChannelPool
  private var completion: ((MetricsScrape) -> Void)?
  private var connection: StreamConnection?
  private var certificateEnd: Int64?
  private var connector: Connector?
  private var timer: LoopTimer?
  private var operationID: UInt64 = 0

  static func send(
    to endpoint: Endpoint, pool: ChannelPool, timeout: Duration,
    completion: @escaping (MetricsScrape) -> Void
  ) {
    let request = MetricsRequest(pool, completion)
    request.operationID = pool.add(request)
    let timer = LoopTimer(loop: pool.loop) { request.finish(.failure(.deadlineExceeded())) }
    timer.schedule(after: timeout.timerDelay)
    request.timer = timer
    request.connector = Connector.connect(
      to: endpoint.address, timeout: timeout.timerDelay, loop: pool.loop,
      security: pool.pageSecurity(endpoint).map {
        TLSDialer(source: $0, serverName: pool.configuration.serverName(at: endpoint))
      }
    ) { result in
      switch result {
      case .success(let connection): request.ask(connection, host: endpoint.authority)
      case .failure(let error):
        request.finish(.failure(EtcdClientError(.unavailable, "\(error)")))
      }
    }
  }

  private init(_ pool: ChannelPool, _ completion: @escaping (MetricsScrape) -> Void) {
    self.pool = pool
    self.completion = completion
  }

  func cancel(_ error: EtcdClientError) { finish(.failure(error)) }

  private func ask(_ connection: StreamConnection, host: String) {
    connector = nil
    guard completion != nil else { return connection.close() }
    self.connection = connection
    certificateEnd = connection.peerCertificate?.notAfter
    let fetch = HTTP1Fetch("/metrics", host: host) { self.finish(Self.answer(in: $0)) }
    connection.startReading(onBytes: fetch.receive, onEnd: { _ in fetch.receiveEnd() })
    connection.write(fetch.request)
  }

  private static func answer(in outcome: HTTP1Fetch.Outcome) -> Outcome {
    switch outcome {
    case .success(let (head, body)) where head.status == 200:
      .success(
        MetricsAnswer(text: String(decoding: body, as: UTF8.self), date: head.headers.first("Date"))
      )
    case .success(let (head, _)):
      .failure(EtcdClientError(.unavailable, "GET /metrics: \(head.status) \(head.reason)"))
    case .failure(.unreadable):
      .failure(EtcdClientError(.unavailable, "GET /metrics: no HTTP/1 response"))
    case .failure(.tooLarge):
      .failure(
        EtcdClientError(.resourceExhausted, "the response of /metrics is larger than 64 MiB"))
    }
  }

  private func finish(_ outcome: Outcome) {
    guard let completion else { return }
    self.completion = nil
    timer?.cancel()
    timer = nil
    connector?.cancel()
    connector = nil
    connection?.close()
    connection = nil
    pool.remove(operationID)
    completion(MetricsScrape(page: outcome, certificateEnd: certificateEnd))
  }
}
