import ApusActors
import ApusBase
import ApusHTTP
import ApusHTTP1
import ApusObservability
import EtcdAPI
import EtcdClient
import FoundationEssentials
import Synchronization

/// A response to a plain HTTP request.
struct Page: Sendable {
  let status: Int
  let headers: [HTTPField]
  let body: [UInt8]

  init(_ status: Int, type: String, body: [UInt8]) {
    (self.status, headers, self.body) = (status, [HTTPField("Content-Type", type)], body)
  }

  init(_ status: Int, _ text: String) {
    self.init(status, type: "text/plain; charset=utf-8", body: Array((text + "\n").utf8))
  }

  init(_ error: HTTP1Error) {
    self.init(error.responseStatus, HTTP1Encoder.reason(error.responseStatus))
  }
}

/// The pages for monitoring. Loop thread only; hence the unchecked conformance.
final class ProxyPages: @unchecked Sendable {
  private enum Question { case metrics, health }

  private static let metricsType = "text/plain; version=0.0.4"
  private static let metricsTimeout: Duration = .seconds(5)
  /// As in etcd's proxy.
  private static let healthTimeout: Duration = .seconds(1)

  private let client: EtcdClient
  private let metrics: MetricsRegistry
  private let loop: EventLoop
  /// Set once a member has asked for a login, which the proxy does not have. It then asks for no
  /// key, because further reads would fill the audit log with refusals.
  private let lacksLogin = Atomic(false)
  /// Concurrent requests share one question to the members, because these pages need no login.
  private var waiting: [Question: [(Page) -> Void]] = [:]

  init(client: EtcdClient, metrics: MetricsRegistry, loop: EventLoop) {
    self.client = client
    self.metrics = metrics
    self.loop = loop
  }

  func serve(_ path: String, respond: @escaping (Page) -> Void) {
    switch path {
    case "/metrics": ask(.metrics, respond)
    case "/health", "/proxy/health": ask(.health, respond)
    case "/proxy/metrics": respond(Page(200, type: Self.metricsType, body: metrics.render()))
    default: respond(Page(404, "404 page not found"))
    }
  }

  private func ask(_ question: Question, _ respond: @escaping (Page) -> Void) {
    waiting[question, default: []].append(respond)
    guard waiting[question]?.count == 1 else { return }
    Task {
      let page = question == .metrics ? await memberMetrics() : await health()
      loop.execute { [self] in
        for respond in waiting.removeValue(forKey: question) ?? [] { respond(page) }
      }
    }
  }

  /// The endpoints are tried in their order, so that counters come from one member while it runs.
  private func memberMetrics() async -> Page {
    var failures: [String] = []
    for endpoint in client.endpointsInUse {
      let outcome = await client.page(
        at: endpoint, timeout: Self.metricsTimeout, reader: Self.readMetrics)
      switch outcome.page {
      case .success(let body): return Page(200, type: Self.metricsType, body: body)
      case .failure(let error): failures.append("\(endpoint): \(error.message)")
      }
    }
    return Page(502, (["apus: no endpoint serves metrics"] + failures).joined(separator: "\n"))
  }

  private static let readMetrics: PageReader<[UInt8]> = { connection, host, finish in
    let fetch = HTTP1Fetch("/metrics", host: host) { outcome in
      switch outcome {
      case .success(let (head, body)) where head.status == 200: finish(.success(body))
      case .success(let (head, _)):
        finish(.failure(EtcdClientError(.unavailable, "HTTP status \(head.status)")))
      case .failure: finish(.failure(EtcdClientError(.unavailable, "no HTTP/1 response")))
      }
    }
    connection.startReading(onBytes: fetch.receive, onEnd: { _ in fetch.receiveEnd() })
    connection.write(fetch.request)
  }

  private func health() async -> Page {
    var request = Etcdserverpb_RangeRequest()
    if !lacksLogin.load(ordering: .relaxed) {
      (request.key, request.countOnly) = (Data("health".utf8), true)
    }
    var reason = ""
    do {
      _ = try await client.range(
        request, CallOptions(timeout: .after(Self.healthTimeout), requireLeader: true))
    } catch {
      if error.matches(.userEmpty) || error.matches(.permissionDenied) {
        lacksLogin.store(true, ordering: .relaxed)
      }
      // A member that has these objections is running, and has a leader.
      if ![.userEmpty, .permissionDenied, .keyNotProvided].contains(where: error.matches) {
        reason = "GET ERROR:\(error.connectionError ?? error.message)"
      }
    }
    let json: JSONValue = ["health": .string("\(reason.isEmpty)"), "reason": .string(reason)]
    return Page(reason.isEmpty ? 200 : 503, type: "application/json", body: json.encoded)
  }
}
