import ApusActors
import ApusBase
import ApusHTTP
import ApusHTTP1
import EtcdAPI
import EtcdClient

/// A member's page of metrics, and what its way here tells about the member.
struct MetricsAnswer: Sendable {
  /// Prometheus' text form.
  let text: String
  /// The line `Date` of the answer; nil if the member does not tell the time.
  let date: String?
}

extension EtcdClient {
  /// Reads `/metrics` of one member, by plain HTTP at its client address.
  func metrics(endpoint: Endpoint) async throws(EtcdClientError) -> MetricsAnswer {
    try await scrape(endpoint: endpoint, timeout: .seconds(5)).page.get()
  }

  /// - Parameter member: another member whose metrics the endpoint is to fetch from its peer port,
  ///   as it does for the web UI.
  func scrape(
    endpoint: Endpoint, relayedFrom member: MemberID? = nil, timeout: Duration
  ) async -> PageOutcome<MetricsAnswer> {
    await fetch(
      member.map { "/ui/members/\($0.hex)/metrics" } ?? "/metrics", named: "/metrics",
      headers: member == nil ? [] : [HTTPField("Content-Type", "application/json")],
      at: endpoint, timeout: timeout)
  }

  /// Reads any page by HTTP/1, and fails unless its status is 200.
  ///
  /// - Parameter name: what errors call the page.
  func fetch(
    _ path: String, named name: String, headers: [HTTPField] = [], at endpoint: Endpoint,
    timeout: Duration
  ) async -> PageOutcome<MetricsAnswer> {
    await page(at: endpoint, timeout: timeout) { connection, host, finish in
      let fetch = HTTP1Fetch(path, host: host, headers: headers) {
        finish(Self.answer(in: $0, to: name))
      }
      connection.startReading(onBytes: fetch.receive, onEnd: { _ in fetch.receiveEnd() })
      connection.write(fetch.request)
    }
  }

  private static func answer(in outcome: HTTP1Fetch.Outcome, to name: String) -> Result<
    MetricsAnswer, EtcdClientError
  > {
    switch outcome {
    case .success(let (head, body)) where head.status == 200:
      .success(
        MetricsAnswer(text: String(decoding: body, as: UTF8.self), date: head.headers.first("Date"))
      )
    case .success(let (head, _)):
      .failure(EtcdClientError(.unavailable, "GET \(name): \(head.status) \(head.reason)"))
    case .failure(.unreadable):
      .failure(EtcdClientError(.unavailable, "GET \(name): no HTTP/1 response"))
    case .failure(.tooLarge):
      .failure(
        EtcdClientError(.resourceExhausted, "the response of \(name) is larger than 64 MiB"))
    }
  }

}
