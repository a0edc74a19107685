import ApusActors
package import ApusBase
package import ApusHTTP
package import ApusScheduling

/// Writes the response of an exchange. There is one implementation per HTTP version.
package protocol HTTPResponder: AnyObject {
  /// - Parameter length: bytes of the body if known; nil = it ends with `end`.
  func begin(status: Int, headers: [HTTPField], length: Int?)
  func send(_ body: Bytes)
  func end()
  /// Bytes of the answer that wait for the client. `HTTPExchange.becameWritable` follows once they have
  /// gone out after having been more than the low mark.
  var queuedBytes: Int { get }
}

/// Receives a request's body and the events of its connection.
package protocol HTTPRequestHandler: AnyObject {
  /// The bytes are valid during the call only.
  func received(_ bytes: UnsafeRawBufferPointer)
  /// The body is complete.
  func ended()
  /// Bytes of the answer have gone out; more may be sent.
  func writable()
  /// The client has gone before it was answered.
  func gone()
  /// The answer may take for ever.
  var mayLast: Bool { get }
}

/// One HTTP request and its answer, over HTTP/1.1, HTTP/2 or a WebSocket. Loop thread.
package final class HTTPExchange {
  package let method: String
  /// As on the request line, with the query.
  package let target: String
  package let headers: HTTP1Headers
  /// nil in tests.
  let connection: ClientConnection?
  /// The underlying call, if the request arrived over HTTP/2.
  package weak var stream: ServerCall?
  /// Receives the body, if the endpoint takes one. Released when the exchange ends.
  package var handler: (any HTTPRequestHandler)?
  /// Added to every answer.
  package var commonHeaders: [HTTPField] = []
  /// Whether the body is an endless stream of messages. A unary request then consists of the first.
  package var isMessageStream = false
  package private(set) var hasBegun = false
  package private(set) var isOver = false
  private weak var responder: (any HTTPResponder)?

  init(
    method: String, target: String, headers: HTTP1Headers, connection: ClientConnection?,
    responder: any HTTPResponder
  ) {
    self.method = method
    self.target = target
    self.headers = headers
    self.connection = connection
    self.responder = responder
  }

  package var path: String { String(target.prefix { $0 != "?" }) }

  /// Values of a query parameter, with percent escapes and `+` resolved.
  package func queryValues(of name: String) -> [String] {
    guard let mark = target.firstIndex(of: "?") else { return [] }
    return target[target.index(after: mark)...].split(separator: "&").compactMap { pair in
      let parts = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      guard Self.decode(parts[0]) == name else { return nil }
      return parts.count > 1 ? Self.decode(parts[1]) : ""
    }
  }

  private static func decode(_ text: Substring) -> String {
    PercentCoding.decode(text.utf8, plusIsBlank: true)
  }

  package func hasQuery(_ name: String) -> Bool { !queryValues(of: name).isEmpty }

  // MARK: - The connection

  package var isSecure: Bool { connection?.isSecure == true }
  package var peerAddress: String { connection?.stream.peerAddress ?? "" }
  package var responseBudget: Budget? { connection?.account.responses }

  /// How many of the connection's JSON requests are being decoded on another thread.
  package var requestsDecodedAside: Int {
    get { connection?.requestsDecodedAside ?? 0 }
    set { connection?.requestsDecodedAside = newValue }
  }

  /// Charges the connection's unsent output to its memory budget.
  package func countUnread() { connection?.countUnread() }

  // MARK: - The response

  /// Answers in one piece.
  package func respond(_ response: PageResponse) {
    guard !hasBegun, !isOver else { return }
    begin(status: response.status, headers: response.headers, length: response.body.count)
    if !response.body.isEmpty { send(response.body) }
    end()
  }

  /// Begins an answer; `send` and `end` follow.
  package func begin(status: Int, headers: [HTTPField], length: Int? = nil) {
    guard !hasBegun, !isOver else { return }
    hasBegun = true
    responder?.begin(status: status, headers: headers + commonHeaders, length: length)
  }

  package func send(_ body: Bytes) {
    guard !isOver else { return }
    responder?.send(body)
  }

  package func end() {
    guard !isOver else { return }
    isOver = true
    handler = nil
    responder?.end()
  }

  package var queuedBytes: Int { responder?.queuedBytes ?? 0 }

  var mayLast: Bool { handler?.mayLast ?? false }

  // MARK: - Events from the connection

  func received(_ bytes: UnsafeRawBufferPointer) { handler?.received(bytes) }

  func ended() { handler?.ended() }

  func becameWritable() { handler?.writable() }

  func gone() {
    guard !isOver else { return }
    isOver = true
    let handler = handler
    self.handler = nil
    handler?.gone()
  }
}

/// A complete HTTP response.
package struct PageResponse: Sendable {
  package static let notFound = PageResponse(error: 404, "404 page not found")

  package var status: Int
  package var headers: [HTTPField]
  package var body: Bytes

  package init(status: Int, contentType: String, body: String, headers: [HTTPField] = []) {
    self.init(status: status, contentType: contentType, bytes: Bytes(body.utf8), headers: headers)
  }

  package init(status: Int, contentType: String, bytes: Bytes, headers: [HTTPField] = []) {
    self.status = status
    self.headers = [HTTPField("Content-Type", contentType)] + headers
    body = bytes
  }

  package init(status: Int, headers: [HTTPField], body: String = "") {
    self.status = status
    self.headers = headers
    self.body = Bytes(body.utf8)
  }

  /// An error in the format of Go's `http.Error`.
  package init(error status: Int, _ text: String, headers: [HTTPField] = []) {
    self.init(
      status: status, contentType: "text/plain; charset=utf-8", body: text + "\n",
      headers: [HTTPField("X-Content-Type-Options", "nosniff")] + headers)
  }
}
