import ApusBase
import ApusClientAPI
import ApusHTTP
import ApusObservability

/// Serves `/metrics`.
///
/// Rendering takes milliseconds, which must not delay heartbeats. So it runs on another thread, and
/// several scrapes share one text.
final class MetricsPage {
  /// Limited because each reader is sent a quarter of a megabyte in the same loop iteration.
  static let readersPerText = 8

  private struct Rendered {
    let text: Bytes
    /// The text compressed with gzip, if a reader accepts that.
    let compressed: Bytes?
  }

  private struct Reader {
    /// Nil for a scrape that another member relays.
    let exchange: HTTPExchange?
    var takesGzip = false
    let answer: (Rendered) -> Void
  }

  private let server: ServerHandle
  /// The readers whose text is being rendered, and those that arrived after it was begun.
  private var served: [Reader] = []
  private var waiting = FirstInFirstOut<Reader>()

  init(_ server: ServerHandle) { self.server = server }

  /// Any method will do, as in etcd.
  func serve(_ exchange: HTTPExchange) {
    guard server.admits(exchange) else { return }
    let accepted = exchange.headers.all("accept-encoding").flatMap { $0.split(separator: ",") }
    let takesGzip = accepted.contains { $0.drop { $0 == " " }.prefix { $0 != ";" } == "gzip" }
    let requests = server.metrics.http.metricsRequests
    add(
      Reader(exchange: exchange, takesGzip: takesGzip) { rendered in
        requests.series("200").increment()
        // `doctor` measures clock skew by this header.
        var headers = [HTTPField("Date", HTTPDate.now)]
        let compressed = takesGzip ? rendered.compressed : nil
        if compressed != nil { headers.append(HTTPField("Content-Encoding", "gzip")) }
        exchange.respond(
          PageResponse(
            status: 200, contentType: "text/plain; version=0.0.4; charset=utf-8",
            bytes: compressed ?? rendered.text, headers: headers))
      })
  }

  /// For relayed scrapes, which get no `Date` header: the time is in a leading comment.
  func withDatedText(for exchange: HTTPExchange?, _ answer: @escaping (Bytes) -> Void) {
    add(Reader(exchange: exchange) { answer(Bytes("# \(HTTPDate.now)\n".utf8) + $0.text) })
  }

  private func add(_ reader: Reader) {
    waiting.append(reader)
    renderIfIdle()
  }

  private func renderIfIdle() {
    guard served.isEmpty else { return }
    while served.count < Self.readersPerText, let reader = waiting.popFirst() {
      if reader.exchange?.isOver != true { served.append(reader) }
    }
    guard !served.isEmpty else { return }
    server.updateGauges()
    server.metrics.http.metricsRequestsInFlight.add(Int64(served.count))
    let compresses = served.contains(where: \.takesGzip)
    server.runAside(.metrics) { [metrics = server.metrics] in
      let text = metrics.render()
      let compressed = compresses ? text.withUnsafeBytes { Gzip.compress($0) } : nil
      return Rendered(text: text, compressed: compressed)
    } then: { [self] in
      rendered($0)
    }
  }

  private func rendered(_ metrics: Rendered) {
    for reader in served { reader.answer(metrics) }
    server.metrics.http.metricsRequestsInFlight.add(-Int64(served.count))
    served = []
    renderIfIdle()
  }
}
