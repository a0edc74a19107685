public import ApusBase
import ApusScheduling
import CApusNGHTTP2

/// Receives the responses of a call that did not arrive over gRPC. See
/// ``ServerCall/init(path:route:deadline:fields:owner:)``.
public protocol LocalCallOwner: AnyObject {
  /// Messages given to `reply` and `send`, in order.
  func call(_ call: ServerCall, sent message: [UInt8])
  /// Receives one complete large message as a list of pieces.
  func call(_ call: ServerCall, sentPieces pieces: [[UInt8]])
  /// Whether the owner takes a message in parts, before all of it is known.
  var takesPieces: Bool { get }
  /// The next part of such a message.
  func call(_ call: ServerCall, sentPart pieces: [[UInt8]])
  /// The call has ended, exactly once; with `reply` after the message.
  func call(_ call: ServerCall, finished status: GRPCStatus)
  /// The call takes messages again after `pauseReceiving`.
  func callResumed(_ call: ServerCall)
  /// Bytes of answers that wait for the client.
  var queuedBytes: Int { get }
  /// The HTTP/2 request that carries the responses, if there is one.
  var carrier: ServerCall? { get }
}

extension LocalCallOwner {
  public var carrier: ServerCall? { nil }
  public var takesPieces: Bool { false }

  public func call(_ call: ServerCall, sentPart pieces: [[UInt8]]) {
    preconditionFailure("parts are sent only to an owner that takes them")
  }

  public func call(_ call: ServerCall, sentPieces pieces: [[UInt8]]) {
    self.call(call, sent: Bytes(joining: pieces))
  }
}

/// A gRPC call or a plain HTTP/2 request on a server session. It can also be a local call, which
/// has no session and which this process makes on a client's behalf.
///
/// It is confined to the session's thread. Once the stream or the session is closed, every method
/// does nothing, so a late response is harmless.
public final class ServerCall: ReceivingCall {
  enum Kind { case grpc, http }
  enum Phase { case open, finished }
  enum Window { case initial, awaitingOwner, wide }

  /// The HTTP/2 stream id, unique within the session.
  public let id: Int32
  /// The `:path`, for example `/etcdserverpb.KV/Range`.
  public let path: String
  /// Index of ``path`` in the configuration's routes, -1 if it is not there.
  public let route: Int
  /// Absolute time by which the client wants its answer, on the clock given to `receive`.
  public let deadline: Instant?
  /// All metadata the peer sent, without the fields the protocol itself uses.
  public let fields: HeaderFields
  /// The peer reset the call or the connection is lost, before it was finished.
  @exclusivity(unchecked) public internal(set) var isCancelled = false
  /// The client has sent its last message.
  @exclusivity(unchecked) public internal(set) var isHalfClosed = false
  /// Free for the owner.
  public var userData: AnyObject? {
    get { storedUserData }
    set { storedUserData = newValue }
  }
  /// Free for the owner.
  public var tag = 0

  // Exclusivity checks of the marked properties are off, because they take 10% of an RPC's time.
  // This is safe because no access spans a call to the delegate or into nghttp2.
  // Other modules do not see the attribute, so they go through accessors.
  @exclusivity(unchecked) private var storedUserData: AnyObject?
  let kind: Kind
  let encoding: MessageEncoding
  @exclusivity(unchecked) var session: GRPCServerSession?
  var slot = 0
  @exclusivity(unchecked) var phase = Phase.open
  @exclusivity(unchecked) var inbox = MessageAssembler()
  @exclusivity(unchecked) var queue = MessageQueue()
  /// Set while responses wait to be compressed.
  var compressor: MessageCompressor?
  var status: GRPCStatus?
  /// The owner of a local call. The two retain each other until the call ends.
  private var owner: (any LocalCallOwner)?
  var withheldBytes = 0
  var window = Window.initial
  /// Accounts for the message that is still arriving.
  @exclusivity(unchecked) var partialPermit: Permit
  /// This call's part of ``GRPCServerSession/queuedBytes``.
  var countedBytes = 0
  @exclusivity(unchecked) var isReceivePaused = false
  var isDispatching = false
  var hasRemoteEnded = false
  var hasSubmittedHeaders = false
  var isDeferred = false
  var wantsWritable = false
  var wasAnnounced = false
  var weight = 0

  init(
    id: Int32, kind: Kind, path: String, route: Int, deadline: Instant?, fields: HeaderFields,
    encoding: MessageEncoding, session: GRPCServerSession
  ) {
    self.id = id
    self.kind = kind
    self.path = path
    self.route = route
    self.deadline = deadline
    self.fields = fields
    self.encoding = encoding
    self.session = session
    partialPermit = Permit(of: session.context.configuration.receiveBudget)
    queue.isFramed = kind == .grpc
    queue.isCompressed = encoding == .gzip
  }

  /// Creates a local call, whose responses go to `owner`. There is no session, so the owner must
  /// itself deliver the delegate's events to the handler.
  public init(
    path: String, route: Int, deadline: Instant?, fields: HeaderFields, owner: any LocalCallOwner
  ) {
    id = 0
    kind = .grpc
    self.path = path
    self.route = route
    self.deadline = deadline
    self.fields = fields
    encoding = .identity
    self.owner = owner
    partialPermit = Permit()
  }

  /// The first value of a metadata key (lower case).
  public func metadata(_ name: String) -> String? { fields.first(name) }

  /// Whether the call was cancelled, or its owner has finished it (the bytes may still be queued).
  public var isFinished: Bool { phase == .finished }

  var isOpen: Bool { phase == .open }

  /// Bytes given to `send` that the peer's window has not let out yet.
  public var queuedBytes: Int { owner?.queuedBytes ?? queue.bytes + (compressor?.byteCount ?? 0) }

  func dropPartialMessage() {
    inbox.partial = []
    partialPermit.resize(to: 0)
  }

  func dropAnswers() {
    queue.removeAll()
    compressor = nil
  }

  /// Sets this call's contribution to ``GRPCServerSession/weightOfCalls``, which counts until the
  /// call's last byte is sent.
  public func weigh(_ new: Int) {
    guard let session else {
      owner?.carrier?.weigh(new)
      return
    }
    session.totals.weight += new - weight
    weight = new
  }

  /// Answers a unary call: the message and status OK.
  ///
  /// - Parameter rest: further pieces of the message, which are sent as they are.
  public func reply(message: [UInt8], rest: ArraySlice<[UInt8]> = []) {
    if let session { return session.reply(self, message, rest) }
    owner?.call(self, sentPieces: [message] + rest)
    finishLocally(.ok)
  }

  /// Queues one message of a streaming answer.
  public func send(message: [UInt8], rest: ArraySlice<[UInt8]> = []) {
    if let session { return session.send(self, message, rest) }
    owner?.call(self, sentPieces: [message] + rest)
  }

  /// Queues messages of a streaming answer.
  public func send(_ messages: FramedMessages) {
    if let session { return session.send(self, messages) }
    for message in messages { owner?.call(self, sent: message) }
  }

  /// Whether a message may be sent before all of it is known.
  public var takesPieces: Bool { owner?.takesPieces ?? (session != nil && encoding == .identity) }

  /// Queues the next bytes of a message, if the call ``takesPieces``.
  ///
  /// - Parameter byteCount: the length of the whole message for its first pieces, and otherwise
  ///   nil.
  public func send(pieces: [[UInt8]], announcing byteCount: Int?) {
    if let session { return session.send(self, pieces: pieces, announcing: byteCount) }
    owner?.call(self, sentPart: pieces)
  }

  /// Ends the call. Queued messages go out first.
  public func finish(_ status: GRPCStatus) {
    if let session { return session.finish(self, status) }
    finishLocally(status)
  }

  /// What has arrived of a message that is not complete yet.
  public var partialBytes: Int { inbox.partial.count }

  /// Stops charging the message to the session's budget, because the owner has other memory for it.
  public func leaveReceiveBudget() { partialPermit = Permit() }

  /// Lets the client send the rest of a large message.
  public func widenWindow() { session?.widenWindow(of: self) }

  /// Stops delivery of messages and the refill of the stream's window.
  public func pauseReceiving() { isReceivePaused = true }

  /// Delivers what was withheld (before this returns) and opens the window again.
  public func resumeReceiving() {
    if let session { return session.resumeReceiving(self) }
    guard isReceivePaused, phase == .open else { return }
    isReceivePaused = false
    owner?.callResumed(self)
  }

  /// Ends the call at once with RST_STREAM; queued messages are dropped. `callCancelled` does
  /// not follow.
  public func abort() { session?.abort(self) }

  /// Resets an unprocessed call with REFUSED_STREAM, so that the client retries it elsewhere
  /// automatically (RFC 9113, 8.7). Returns false if the call did not arrive over HTTP/2.
  public func handBack() -> Bool {
    guard let session else { return false }
    session.abort(self, NGHTTP2_REFUSED_STREAM)
    return true
  }

  private func finishLocally(_ status: GRPCStatus) {
    guard let owner, phase == .open else { return }
    phase = .finished
    self.owner = nil
    owner.call(self, finished: status)
  }

  /// Whether a local call's owner has to keep messages back.
  public var isPaused: Bool { isReceivePaused }

  /// Cancels a local call whose client has disconnected. Later responses are discarded. Returns
  /// whether the call was open, in which case the owner must notify the handler.
  public func cancelLocally() -> Bool {
    guard owner != nil, phase == .open else { return false }
    phase = .finished
    isCancelled = true
    owner = nil
    return true
  }

  /// Answers a plain HTTP request in one piece.
  public func respond(status: Int, headers: [HTTPField], body: [UInt8]) {
    beginResponse(status: status, headers: headers)
    if !body.isEmpty { send(body: body) }
    endResponse()
  }

  /// Starts a streaming answer to a plain HTTP request.
  public func beginResponse(status: Int, headers: [HTTPField]) {
    session?.beginResponse(self, status: status, headers: headers)
  }

  /// Queues bytes of a streaming HTTP answer.
  public func send(body: [UInt8]) { session?.send(self, body) }

  /// Ends a streaming HTTP answer.
  public func endResponse() { session?.finish(self, .ok) }
}
