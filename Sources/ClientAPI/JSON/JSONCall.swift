import ApusBase
import ApusHTTP
import EtcdAPI
import StoreActor

/// One call of the API that came as JSON over HTTP: turns the body into the call's messages, and its
/// answers into the HTTP answer. The call itself is made like any other.
final class JSONCall: HTTPRequestHandler, LocalCallOwner {
  /// Answers larger than this are turned into JSON on another thread: ten thousand keys would hold up
  /// everybody else for tens of milliseconds.
  static let inlineBytesMax = 16 << 10
  /// Of a long answer so much is copied to the connection at a time.
  private static let portionBytes = 256 << 10
  /// Messages, and their bytes, that may wait for a paused call.
  private static let withheldMax = 1000
  private static let withheldBytesMax = 4 << 20

  private let exchange: HTTPExchange
  private let route: JSONRoute
  private let services: Services
  /// Of the largest message accepted.
  private let messageBytesMax: Int
  /// For what has arrived of values that are not complete.
  private let budget: ReceiveBudget?
  /// What the budget knows of the value that is arriving.
  private var heldBytes = 0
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
  /// A unary call's answer, until its status is known.
  private var answer: Bytes?
  private var unsent: ArraySlice<UInt8> = []
  private var isOver = false
  /// Answers on the other thread, and their bytes.
  private var aside = (count: 0, bytes: 0)
  /// How the call ended while some were there.
  private var ending: GRPCStatus?

  /// - Parameter deadline: absolute time by which the client wants its answer.
  init(
    _ exchange: HTTPExchange, route: JSONRoute, metadata: HeaderFields, deadline: Instant?,
    services: Services
  ) {
    budget = services.turn.session.receiveBudget
    self.exchange = exchange
    self.route = route
    self.metadata = metadata
    self.deadline = deadline
    messageBytesMax = services.turn.session.receiveMessageBytesMax
    self.services = services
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
    guard let budget, heldBytes != text.count else { return }
    guard !budget.change(from: heldBytes, to: text.count) else { return heldBytes = text.count }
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
    guard !isOver, !hasEnded else { return }
    if scanner.end() { valueCompleted() }
    guard !isOver, !hasEnded else { return }
    if scanner.isInValue { return malformed("unexpected EOF") }
    // A body without a value is a message without fields, or no message at all.
    if !hasRequest, !route.method.isBidirectional { take(message: []) }
    halfClose()
  }

  private func valueCompleted() {
    guard !isOver, !hasEnded else { return }
    var value = Bytes()
    swap(&value, &text)
    noteHeld()
    do throws(JSONFailure) {
      let message = try route.decode(value)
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
      // The stream's window, so to speak: a client that sends ahead without end is cut off.
      withheldBytes += message.count
      guard withheld.count < Self.withheldMax, withheldBytes < Self.withheldBytesMax else {
        return hasEnded = true
      }
      withheld.append(message)
    } else {
      message.withUnsafeBytes { services.received(call, $0) }
    }
  }

  private func begin() {
    guard call == nil else { return }
    let call = ServerCall(
      path: route.method.path, route: route.method.rawValue, deadline: deadline, fields: metadata,
      owner: self)
    self.call = call
    services.started(call, on: exchange.connection)
  }

  private func halfClose() {
    guard !isOver, !hasEnded else { return }
    hasEnded = true
    text = []
    noteHeld()
    begin()
    if let call, !call.isFinished, withheld.isEmpty { services.clientFinished(call) }
  }

  /// What is no JSON, or not that of the message. A stream takes it for its client's end, once it
  /// has begun.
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
    if call.cancelLocally() { services.cancelled(call) }
    self.call(call, finished: status)
  }

  func writable() {
    guard unsent.isEmpty else { return sendPortion() }
    // What is still being written in JSON makes itself heard when it is sent.
    guard aside.bytes <= Self.inlineBytesMax else { return }
    if let call, !call.isFinished { services.becameWritable(call) }
  }

  func gone() {
    isOver = true
    text = []
    noteHeld()
    guard let call else { return }
    self.call = nil
    if call.cancelLocally() { services.cancelled(call) }
  }

  // MARK: - The answer

  var queuedBytes: Int { exchange.queuedBytes + aside.bytes }
  var carrier: ServerCall? { exchange.stream }

  func call(_ call: ServerCall, sent message: Bytes) { self.call(call, sentPieces: [message]) }

  func call(_ call: ServerCall, sentPieces pieces: [Bytes]) {
    guard !isOver else { return }
    let byteCount = pieces.reduce(0) { $0 + $1.count }
    // Those that follow one on the other thread must not overtake it.
    guard aside.count > 0 || byteCount > Self.inlineBytesMax else {
      return deliver(try? route.encode(Bytes(joining: pieces)))
    }
    aside.count += 1
    aside.bytes += byteCount
    services.json.encodeAside(self, route, pieces, byteCount: byteCount)
  }

  /// The other thread is done with a message of so many bytes. Nil: it has no JSON form.
  func encoded(_ json: Bytes?, messageBytes: Int) {
    aside.count -= 1
    aside.bytes -= messageBytes
    deliver(json)
    guard !isOver else { return }
    if aside.count == 0, let ending { return end(ending) }
    // HTTP/2 tells only of what has been above this mark on the connection itself.
    if queuedBytes <= services.turn.session.writableLowBytes { writable() }
  }

  private func deliver(_ json: Bytes?) {
    guard !isOver else { return }
    guard let json else {
      // Our own answer: nothing a client could have caused.
      if let call, call.cancelLocally() { services.cancelled(call) }
      return end(GRPCStatus(.internal, "apus: the response cannot be encoded as JSON"))
    }
    guard route.isStreaming else { return answer = json }
    if !exchange.hasBegun { exchange.begin(status: 200, headers: JSONStatus.answerHeaders) }
    exchange.send(Bytes("{\"result\":".utf8) + json + Bytes("}\n".utf8))
  }

  func call(_ call: ServerCall, finished status: GRPCStatus) {
    guard !isOver else { return }
    self.call = nil
    if aside.count > 0 { ending = status } else { end(status) }
  }

  private func end(_ status: GRPCStatus) {
    guard !isOver else { return }
    guard route.isStreaming else {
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
    sendPortion()
  }

  private func sendPortion() {
    let portion = Bytes(unsent.prefix(Self.portionBytes))
    unsent = unsent.dropFirst(portion.count)
    exchange.send(portion)
    if unsent.isEmpty { exchange.end() }
  }

  func callResumed(_ call: ServerCall) {
    while !withheld.isEmpty, !call.isPaused, !call.isFinished {
      let message = withheld.removeFirst()
      withheldBytes -= message.count
      message.withUnsafeBytes { services.received(call, $0) }
    }
    if hasEnded, withheld.isEmpty, !call.isFinished { services.clientFinished(call) }
  }

  private func fail(_ status: GRPCStatus) {
    guard !isOver else { return }
    isOver = true
    text = []
    noteHeld()
    exchange.respond(JSONStatus.response(status))
  }
}
