import ApusBase
import ApusClientAPI
import ApusHTTP
import ApusScheduling
import EtcdAPI
import StoreActor

/// One call through the JSON gateway. It converts the HTTP body into protobuf requests, and the
/// responses back into JSON. The services see an ordinary gRPC call.
final class JSONCall: HTTPRequestHandler, LocalCallOwner {
  /// Larger messages are converted on another thread. A megabyte takes about 8 ms, and this thread
  /// also serves other clients and may send Raft's heartbeats.
  static let inlineBytesMax = 16 << 10
  /// How much of a long response is copied to the connection at a time.
  private static let portionBytes = 256 << 10
  /// Messages, and their bytes, that may wait for a paused call.
  private static let withheldMax = 1000
  private static let withheldBytesMax = 4 << 20

  private let exchange: HTTPExchange
  private let route: JSONRoute
  private let server: ServerHandle
  /// The size of the largest message that is accepted.
  private let messageBytesMax: Int
  /// Accounts for the value that is arriving or being decoded.
  private var requestMemory: Permit
  /// Accounts for responses until the connection has them.
  private var responseMemory: Permit
  private let metadata: HeaderFields
  private let deadline: Instant?
  private var call: ServerCall?
  private var scanner = JSONScanner()
  /// The value that is arriving.
  private var text = Bytes()
  /// Messages that a paused call does not take.
  private var withheld: [Bytes] = []
  private var withheldBytes = 0
  private var hasRequest = false
  private var hasEnded = false
  /// The request is on the other thread.
  private var isDecoding = false
  /// The response is a long range that arrives in parts.
  private var isPaced = false
  /// A unary call's answer, until its status is known.
  private var answer: Bytes?
  private var unsent: ArraySlice<UInt8> = []
  private var isOver = false
  /// The responses that the other thread is encoding, and their bytes.
  private var aside = (count: 0, bytes: 0)
  /// The call's status, if it ended while responses were being encoded.
  private var ending: GRPCStatus?

  /// - Parameter deadline: absolute time by which the client wants its answer.
  init(
    _ exchange: HTTPExchange, route: JSONRoute, metadata: HeaderFields, deadline: Instant?,
    server: ServerHandle
  ) {
    requestMemory = Permit(of: server.settings.memory.incoming)
    responseMemory = Permit(of: exchange.responseBudget)
    self.exchange = exchange
    self.route = route
    self.metadata = metadata
    self.deadline = deadline
    messageBytesMax = server.session.receiveMessageBytesMax
    self.server = server
  }

  var mayLast: Bool { route.method.mayLast }

  // MARK: - The request

  func received(_ bytes: UnsafeRawBufferPointer) {
    var rest = bytes
    // A call that takes one message does not look at what follows it.
    while !rest.isEmpty, !isOver, !hasEnded, !hasRequest || route.method.isBidirectional {
      let outcome = scanner.scan(rest)
      switch outcome {
      case .needMore:
        if scanner.isInValue { append(rest) }
        return noteHeld()
      case .value(let end):
        append(UnsafeRawBufferPointer(rebasing: rest[..<end]))
        rest = UnsafeRawBufferPointer(rebasing: rest[end...])
        valueCompleted()
      case .failed(let reason): return malformed(reason)
      }
    }
  }

  private func noteHeld() {
    guard !isDecoding, !requestMemory.tryResize(to: text.count) else { return }
    refuse(
      GRPCStatus(
        .resourceExhausted, "apus: too many incomplete requests are being received at once"))
  }

  private func append(_ bytes: UnsafeRawBufferPointer) {
    guard !isOver, !hasEnded else { return }
    text.append(contentsOf: bytes)
    if text.count > JSONRoute.textBytesMax(messageBytesMax: messageBytesMax) {
      tooLarge(text.count)
    }
  }

  func ended() {
    guard !isOver, !hasEnded, !isDecoding else { return }
    if scanner.end() { valueCompleted() }
    guard !isOver, !hasEnded, !isDecoding else { return }
    if scanner.isInValue { return malformed("unexpected EOF") }
    // A body without a value is a message without fields, or no message at all.
    if !hasRequest, !route.method.isBidirectional { take(message: []) }
    halfClose()
  }

  private func valueCompleted() {
    guard !isOver, !hasEnded else { return }
    // The messages of a stream stay here, where they keep their order. A small write follows the
    // large requests of its connection, because it would otherwise overtake them.
    let goesAside =
      text.count > Self.inlineBytesMax && !route.method.isBidirectional
      || route.method.mayWriteKeys && exchange.requestsDecodedAside > 0
    if goesAside { noteHeld() }
    guard !isOver else { return }
    var value = Bytes()
    swap(&value, &text)
    guard goesAside else { return decoded(route.decodeResult(value)) }
    (isDecoding, hasRequest) = (true, true)
    exchange.requestsDecodedAside += 1
    server.runAside(.json, { [route, value] in route.decodeResult(value) }, then: decodedAside)
  }

  /// The other thread has decoded the call's only request. The rest of the body does not matter.
  private func decodedAside(_ result: Result<Bytes, JSONFailure>) {
    (isDecoding, hasRequest) = (false, false)
    exchange.requestsDecodedAside -= 1
    decoded(result)
    halfClose()
  }

  private func decoded(_ result: Result<Bytes, JSONFailure>) {
    noteHeld()
    do throws(JSONFailure) {
      let message = try result.get()
      guard message.count <= messageBytesMax else { return tooLarge(message.count) }
      take(message: message)
    } catch {
      malformed(error.text)
    }
    // Over a WebSocket the end of the body would be the end of everything.
    if !route.method.isBidirectional, exchange.isMessageStream { halfClose() }
  }

  private func take(message: Bytes) {
    guard !isOver else { return }
    hasRequest = true
    begin()
    guard let call, !call.isFinished else { return }
    if call.isPaused {
      // This replaces HTTP/2's flow control: a client that sends too far ahead is cut off.
      withheldBytes += message.count
      guard withheld.count < Self.withheldMax, withheldBytes < Self.withheldBytesMax else {
        return hasEnded = true
      }
      withheld.append(message)
    } else {
      server.received(call, message)
    }
  }

  /// The call may have ended before the request's body, with its response still on the other thread.
  private func begin() {
    guard call == nil, ending == nil else { return }
    let call = ServerCall(
      path: route.method.path, route: route.method.rawValue, deadline: deadline, fields: metadata,
      owner: self)
    self.call = call
    server.started(call, by: exchange)
  }

  private func halfClose() {
    guard !isOver, !hasEnded else { return }
    hasEnded = true
    text = []
    noteHeld()
    begin()
    if let call, !call.isFinished, withheld.isEmpty { server.clientFinished(call) }
  }

  /// The body is not JSON, or does not match the message. After its first request, a stream treats
  /// this as the client's half-close.
  private func malformed(_ reason: String) {
    guard !hasRequest else { return halfClose() }
    hasEnded = true
    fail(GRPCStatus(route.method.isBidirectional ? .unknown : .invalidArgument, reason))
  }

  private func tooLarge(_ count: Int) {
    let text = "grpc: received message larger than max (\(count) vs. \(messageBytesMax))"
    refuse(GRPCStatus(.resourceExhausted, text))
  }

  /// Ends the call for a fault of its client.
  private func refuse(_ status: GRPCStatus) {
    hasEnded = true
    text = []
    guard let call, !call.isFinished else { return fail(status) }
    server.cancel(call)
    self.call(call, finished: status)
  }

  func writable() {
    guard unsent.isEmpty else { return sendPortion() }
    // `encoded` calls this again when the pending responses have been sent.
    guard aside.bytes <= Self.inlineBytesMax else { return }
    if let call, !call.isFinished { server.becameWritable(call) }
  }

  func gone() {
    isOver = true
    (answer, unsent) = (nil, [])
    responseMemory.resize(to: 0)
    text = []
    noteHeld()
    guard let call else { return }
    self.call = nil
    server.cancel(call)
  }

  // MARK: - The answer

  private static let txnExceedsMemory = EtcdError(
    .resourceExhausted,
    "apus: the transaction has run, but the response is too large for this member's memory: read "
      + "the range separately with a limit, or raise --memory-budget")

  var queuedBytes: Int { exchange.queuedBytes + aside.bytes }
  var carrier: ServerCall? { exchange.stream }

  func call(_ call: ServerCall, sent message: Bytes) { self.call(call, sentPieces: [message]) }

  /// Over a WebSocket each part would be a message.
  var takesPieces: Bool { route.method == .range && !exchange.isMessageStream }

  func call(_ call: ServerCall, sentPart pieces: [Bytes]) {
    isPaced = true
    self.call(call, sentPieces: pieces)
  }

  func call(_ call: ServerCall, sentPieces pieces: [Bytes]) {
    guard !isOver else { return }
    let byteCount = pieces.reduce(0) { $0 + $1.count }
    let limit = server.settings.memory.responseBytesMax / Limits.jsonExpansion
    // As over gRPC, the previous values of an applied write are returned whatever their size.
    let isWrite = route.method == .put || route.method == .deleteRange
    guard route.isStreaming || isPaced || isWrite || byteCount <= limit else {
      return fail(GRPCStatus(route.method == .txn ? Self.txnExceedsMemory : .responseExceedsMemory))
    }
    // A small response must not overtake a large one on the other thread.
    guard aside.count > 0 || byteCount > Self.inlineBytesMax else {
      return deliver(try? route.encode(Bytes(joining: pieces)))
    }
    aside.count += 1
    aside.bytes += byteCount
    responseMemory.resize(to: aside.bytes * Limits.jsonExpansion)
    server.runAside(.json) { [route] in
      try? route.encode(Bytes(joining: pieces))
    } then: { [self] json in
      encoded(json, messageBytes: byteCount)
    }
  }

  /// The other thread has encoded a response. `json` is nil if that has failed.
  private func encoded(_ json: Bytes?, messageBytes: Int) {
    aside.count -= 1
    aside.bytes -= messageBytes
    guard !isOver else { return }
    deliver(json)
    exchange.countUnread()
    responseMemory.resize(to: isOver ? 0 : aside.bytes * Limits.jsonExpansion)
    guard !isOver else { return }
    if aside.count == 0, let ending { return end(ending) }
    // HTTP/2 reports writability only after its own queue has exceeded this mark.
    if queuedBytes <= server.session.writableLowBytes { writable() }
  }

  private func deliver(_ json: Bytes?) {
    guard !isOver else { return }
    guard let json else {
      // No client can cause this, because the response is our own.
      if let call { server.cancel(call) }
      return end(GRPCStatus(.internal, "apus: the response cannot be encoded as JSON"))
    }
    guard route.isStreaming || isPaced else { return answer = json }
    let isFirst = !exchange.hasBegun
    if isFirst { exchange.begin(status: 200, headers: JSONStatus.answerHeaders) }
    exchange.send(
      isPaced
        ? JSONRangeParts.text(of: json, isFirst: isFirst)
        : Bytes("{\"result\":".utf8) + json + Bytes("}\n".utf8))
  }

  func call(_ call: ServerCall, finished status: GRPCStatus) {
    guard !isOver else { return }
    self.call = nil
    if aside.count > 0 { ending = status } else { end(status) }
  }

  private func end(_ status: GRPCStatus) {
    guard !isOver else { return }
    // A range that fails midway leaves its list unclosed, so no client takes it for the whole.
    guard route.isStreaming || isPaced && exchange.hasBegun else {
      guard status.isOK else { return fail(status) }
      isOver = true
      return respond(answer.take() ?? Bytes("{}".utf8))
    }
    isOver = true
    if !exchange.hasBegun {
      let headers =
        status.isOK ? Array(JSONStatus.answerHeaders.prefix(1)) : JSONStatus.errorHeaders(status)
      exchange.begin(status: status.isOK ? 200 : JSONStatus.http(status.code), headers: headers)
    }
    if !status.isOK { exchange.send(JSONStatus.streamBody(status)) }
    exchange.end()
  }

  private func respond(_ json: Bytes) {
    let response = PageResponse(
      status: 200, contentType: "application/json", bytes: json,
      headers: Array(JSONStatus.answerHeaders.dropFirst()))
    // Over a WebSocket each portion would be a message.
    guard json.count > Self.portionBytes, !exchange.isMessageStream else {
      return exchange.respond(response)
    }
    exchange.begin(status: response.status, headers: response.headers, length: json.count)
    unsent = json[...]
    responseMemory.resize(to: json.count)
    sendPortion()
  }

  private func sendPortion() {
    let portion = Bytes(unsent.prefix(Self.portionBytes))
    unsent = unsent.dropFirst(portion.count)
    exchange.send(portion)
    guard unsent.isEmpty else { return }
    unsent = []
    responseMemory.resize(to: 0)
    exchange.end()
  }

  func callResumed(_ call: ServerCall) {
    while !withheld.isEmpty, !call.isPaused, !call.isFinished {
      let message = withheld.removeFirst()
      withheldBytes -= message.count
      server.received(call, message)
    }
    if hasEnded, withheld.isEmpty, !call.isFinished { server.clientFinished(call) }
  }

  private func fail(_ status: GRPCStatus) {
    guard !isOver else { return }
    isOver = true
    text = []
    noteHeld()
    exchange.respond(JSONStatus.response(status))
  }
}
