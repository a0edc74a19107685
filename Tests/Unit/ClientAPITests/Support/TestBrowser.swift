import ApusBase
import ApusHTTP
import ApusWebAPI

@testable import ApusClientAPI

/// The client of one request of plain HTTP.
final class TestBrowser: HTTPResponder {
  private(set) var status: Int?
  private(set) var headers: [HTTPField] = []
  private(set) var body = Bytes()
  private(set) var hasEnded = false
  var queuedBytes = 0

  func begin(status: Int, headers: [HTTPField], length: Int?) {
    self.status = status
    self.headers = headers
  }

  func send(_ body: Bytes) { self.body += body }
  func end() { hasEnded = true }

  var text: String { String(decoding: body, as: UTF8.self) }
  func header(_ name: String) -> String? { headers.first { $0.name == name }?.value }
}

extension TestServer {
  func request(
    _ target: String, headers: [HTTPField] = [], onMetricsAddress: Bool = false
  ) -> TestBrowser {
    request("GET", target, headers: headers, onMetricsAddress: onMetricsAddress)
  }

  /// Makes a request on the client addresses, or on those of `--listen-metrics-urls`.
  func request(
    _ method: String, _ target: String, headers: [HTTPField] = [], body: String = "",
    onMetricsAddress: Bool = false
  ) -> TestBrowser {
    pipeline.member.refreshTime()
    pipeline.member.refreshStatus()
    let browser = TestBrowser()
    let exchange = HTTPExchange(
      method: method, target: target, headers: HTTP1Headers(headers), connection: nil,
      responder: browser)
    if onMetricsAddress {
      http.serveMetrics(exchange)
    } else {
      http.serve(exchange)
    }
    if !body.isEmpty { Bytes(body.utf8).withUnsafeBytes { exchange.received($0) } }
    exchange.ended()
    return browser
  }
}
