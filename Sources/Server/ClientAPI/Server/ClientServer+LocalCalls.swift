public import ApusBase
public import ApusHTTP

/// Calls without a socket, for the simulator's clients. They must run on the server's executor.
extension ClientServer {
  /// Starts a local call.
  ///
  /// - Parameter path: `/service/method`.
  /// - Parameter deadline: a time on the host's clock.
  /// - Parameter connection: the number of the simulated connection.
  /// - Parameter owner: receives the responses.
  public func begin(
    _ path: String, deadline: Instant? = nil, fields: [HTTPField] = [], connection: UInt64 = 0,
    owner: any LocalCallOwner
  ) -> ServerCall {
    pipeline.member.refreshTime()
    let call = ServerCall(
      path: path, route: APIMethod.routes.firstIndex(of: path) ?? -1, deadline: deadline,
      fields: HeaderFields(fields), owner: owner)
    services.started(call, on: nil)
    (call.userData as? Call)?.connectionNumber = connection
    return call
  }

  /// Makes an HTTP request, and returns a function that disconnects its client.
  package func request(
    _ method: String, _ target: String, headers: [HTTPField] = [], body: Bytes,
    responder: any HTTPResponder
  ) -> () -> Void {
    pipeline.member.refreshTime()
    let exchange = HTTPExchange(
      method: method, target: target, headers: HTTP1Headers(headers), connection: nil,
      responder: responder
    )
    http.serve(exchange)
    body.withUnsafeBytes { exchange.received($0) }
    exchange.ended()
    return exchange.gone
  }

  /// Announces a request that may be sent only once the call ``ServerCall/hasReservation``.
  public func announce(bytes: Int, on rpc: ServerCall) {
    pipeline.member.refreshTime()
    guard let call = rpc.userData as? Call else { return }
    pipeline.writes.queue.announced(call, bytes: bytes)
  }

  /// - Parameter isLast: whether the client sends no more.
  public func receive(_ message: [UInt8], on call: ServerCall, isLast: Bool) {
    pipeline.member.refreshTime()
    services.received(call, bytes: message)
    if isLast { services.clientFinished(call) }
  }

  /// The client has gone.
  public func cancel(_ call: ServerCall) {
    pipeline.member.refreshTime()
    if call.cancelLocally() { services.cancelled(call) }
  }

  /// The client has taken most of what was sent.
  public func becameWritable(_ call: ServerCall) {
    pipeline.member.refreshTime()
    services.becameWritable(call)
  }
}

extension Services {
  /// Inside the actor, Swift 6.2 takes this closure for a data race.
  fileprivate func received(_ call: ServerCall, bytes: Bytes) {
    bytes.withUnsafeBytes { received(call, $0) }
  }
}

extension ServerCall {
  /// Whether memory has been reserved for the request. An HTTP/2 client sees a wider window instead.
  public var hasReservation: Bool { (userData as? Call)?.upload != nil }

  /// The request ID of the call's write, until that is settled.
  package var writeID: UInt64? { (userData as? Call)?.write?.id }
}
