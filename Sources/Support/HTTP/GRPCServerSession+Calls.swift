import ApusBase
import ApusScheduling
import CApusNGHTTP2

// MARK: - Receiving

extension GRPCServerSession: MessageReceiving {
  /// A piece of a request's body.
  func onData(_ call: ServerCall, _ bytes: UnsafeRawBufferPointer) {
    emptyFrames = 0
    if call.isReceivePaused, call.phase == .open {
      withhold(call, bytes)
      return noteHeld(call)
    }
    guard call.phase == .open else {
      // The call is finished, so its stream's window is not refilled. That bounds the remaining
      // data.
      nghttp2_session_consume_connection(connection.raw, bytes.count)
      return
    }
    // A plain request's body has no prefix that would announce its size.
    if call.kind == .http { widenWindow(of: call) }
    collect(call, bytes)
    noteHeld(call)
    if call.partialPermit.bytes > 0, call.window == .initial { announceLargeMessage(of: call) }
    if call.window == .awaitingOwner,
      context.configuration.receiveBudget?.available ?? 0
        <= context.configuration.refillReserveBytes
    {
      // The connection's window stays open, or the messages that have memory could not finish.
      nghttp2_session_consume_connection(connection.raw, bytes.count)
      call.withheldBytes += bytes.count
    } else {
      nghttp2_session_consume(connection.raw, call.id, bytes.count)
    }
  }

  private func announceLargeMessage(of call: ServerCall) {
    guard context.configuration.wideWindowBytes != nil, call.phase == .open, !call.isReceivePaused,
      let count = call.inbox.partial.withUnsafeBytes(GRPCMessageFramer.parsePrefix)?.count,
      count > firstWindowBytes
    else { return }
    call.window = .awaitingOwner
    delegate?.call(call, announced: count)
  }

  func widenWindow(of call: ServerCall) {
    guard call.window != .wide, let bytes = context.configuration.wideWindowBytes else { return }
    call.window = .wide
    nghttp2_session_set_local_window_size(
      connection.raw, UInt8(NGHTTP2_FLAG_NONE.rawValue), call.id, Int32(clamping: bytes))
    guard !call.isReceivePaused else { return }
    nghttp2_session_consume_stream(connection.raw, call.id, exchange(&call.withheldBytes, with: 0))
  }

  /// Charges a call's buffered bytes to the budget, and fails the call if they do not fit.
  func noteHeld(_ call: ServerCall) {
    guard !call.partialPermit.tryResize(to: call.inbox.partial.count) else { return }
    refuse(
      call,
      GRPCStatus(
        .resourceExhausted, "apus: too many incomplete requests are being received at once"))
  }

  var receiveMessageBytesMax: Int { context.configuration.receiveMessageBytesMax }

  /// A plain request's body is handed on as it comes.
  func deliver(_ call: ServerCall, _ bytes: UnsafeRawBufferPointer) -> Int {
    guard call.kind == .http else { return deliverMessages(call, bytes) }
    delegate?.httpRequest(call, received: bytes)
    return bytes.count
  }

  func hand(_ message: UnsafeRawBufferPointer, to call: ServerCall) {
    delegate?.call(call, received: message)
  }

  /// Ends a call for a fault of its client.
  func refuse(_ call: ServerCall, _ status: GRPCStatus) {
    guard call.phase == .open else { return }
    call.isCancelled = true
    finish(call, status)
    delegate?.callCancelled(call)
  }

  /// The client has ended its side of the stream.
  func onRemoteEnd(_ call: ServerCall) {
    call.hasRemoteEnded = true
    if !call.isReceivePaused { endRequest(call) }
  }

  private func endRequest(_ call: ServerCall) {
    guard !call.isHalfClosed else { return }
    call.isHalfClosed = true
    guard call.phase == .open else { return }
    switch call.kind {
    case .http: delegate?.httpRequestEnded(call)
    case .grpc where call.inbox.partial.isEmpty: delegate?.callHalfClosed(call)
    case .grpc: refuse(call, GRPCStatus(.internal, "unexpected EOF"))
    }
  }

  func resumeReceiving(_ call: ServerCall) {
    guard reopen(call) else { return }
    noteHeld(call)
    if call.hasRemoteEnded, !call.isReceivePaused { endRequest(call) }
  }
}

// MARK: - Answering

extension GRPCServerSession {
  func reply(_ call: ServerCall, _ message: [UInt8], _ rest: ArraySlice<[UInt8]>) {
    guard call.phase == .open else { return }
    enqueue(call, message, rest)
    call.phase = .finished
    call.status = .ok
    pump(call)
  }

  func send(_ call: ServerCall, _ bytes: [UInt8], _ rest: ArraySlice<[UInt8]> = []) {
    guard call.phase == .open else { return }
    enqueue(call, bytes, rest)
    noteQueued(call)
  }

  func send(_ call: ServerCall, _ messages: FramedMessages) {
    guard call.phase == .open, messages.count > 0 else { return }
    if call.encoding == .identity {
      for piece in messages.pieces { call.queue.append(framed: piece) }
    } else {
      for message in messages { enqueue(call, message) }
    }
    noteQueued(call)
  }

  func send(_ call: ServerCall, pieces: [[UInt8]], announcing byteCount: Int?) {
    guard call.phase == .open else { return }
    if let byteCount { call.queue.announce(byteCount) }
    for piece in pieces { call.queue.append(framed: piece) }
    noteQueued(call)
  }

  private func noteQueued(_ call: ServerCall) {
    if call.queuedBytes > context.configuration.writableLowBytes { call.wantsWritable = true }
    pump(call)
  }

  private func enqueue(_ call: ServerCall, _ first: [UInt8], _ rest: ArraySlice<[UInt8]> = []) {
    guard call.encoding == .gzip else {
      return rest.isEmpty ? call.queue.append(first) : call.queue.append(first, rest)
    }
    if call.compressor == nil {
      call.compressor = MessageCompressor()
      compressing.append(call)
    }
    call.compressor?.append(first, rest)
  }

  /// Whether answers wait for ``compressSlice()``.
  public var isCompressing: Bool { compressing.count > 0 }

  /// Compresses for about half a millisecond, serving the calls round-robin.
  public func compressSlice() {
    var budget = 32 << 10
    while budget > 0, let call = compressing.popFirst() {
      guard let compressor = call.compressor else { continue }
      compressor.advance(&budget, into: &call.queue)
      if compressor.isEmpty { call.compressor = nil } else { compressing.append(call) }
      pump(call)
    }
  }

  func finish(_ call: ServerCall, _ status: GRPCStatus) {
    guard call.phase == .open else { return }
    call.phase = .finished
    call.status = status
    call.dropPartialMessage()
    if call.kind == .grpc, !call.hasSubmittedHeaders {
      call.hasSubmittedHeaders = true
      refuse(call.id, httpStatus: 200, status)
    } else {
      pump(call)
    }
  }

  func abort(_ call: ServerCall, _ code: nghttp2_error_code = NGHTTP2_CANCEL) {
    guard call.phase == .open else { return }
    call.phase = .finished
    call.dropAnswers()
    recount(call)
    connection.reset(call.id, code)
  }

  func beginResponse(_ call: ServerCall, status: Int, headers: [HTTPField]) {
    guard call.phase == .open, call.kind == .http, !call.hasSubmittedHeaders else { return }
    // In HTTP/2 a name in capitals makes the whole answer malformed.
    let fields =
      [HTTPField(":status", "\(status)")]
      + headers.map { HTTPField($0.name.lowercased(), $0.value) }
    PackedFields(fields).withFields { submitResponse(call, $0) }
  }

  /// Starts sending a call's queued bytes, by submitting its headers or resuming its stream.
  private func pump(_ call: ServerCall) {
    recount(call)
    if !call.hasSubmittedHeaders {
      switch (call.kind, call.encoding) {
      case (.http, _):
        PackedFields([HTTPField(":status", "200")]).withFields { submitResponse(call, $0) }
      case (.grpc, .identity):
        GRPCServerFields.response.withUnsafeBufferPointer { submitResponse(call, $0) }
      case (.grpc, .gzip):
        GRPCServerFields.gzipResponse.withUnsafeBufferPointer { submitResponse(call, $0) }
      }
    } else if call.isDeferred {
      call.isDeferred = false
      nghttp2_session_resume_data(connection.raw, call.id)
    }
  }

  private func submitResponse(_ call: ServerCall, _ fields: UnsafeBufferPointer<nghttp2_nv>) {
    call.hasSubmittedHeaders = true
    apus_interleave_stream(connection.raw, call.id)
    var provider = nghttp2_data_provider(
      source: nghttp2_data_source(ptr: Unmanaged.passUnretained(call).toOpaque()),
      read_callback: GRPCServerCallbacks.readData)
    nghttp2_submit_response(
      connection.raw, call.id, fields.baseAddress, fields.count, &provider)
  }

  func submitTrailers(_ call: ServerCall) {
    guard let status = call.status, !status.isOK else {
      GRPCServerFields.statusOK.withUnsafeBufferPointer {
        _ = nghttp2_submit_trailer(connection.raw, call.id, $0.baseAddress, $0.count)
      }
      return
    }
    PackedFields(Self.trailers(status)).withFields {
      _ = nghttp2_submit_trailer(connection.raw, call.id, $0.baseAddress, $0.count)
    }
  }

  static func trailers(_ status: GRPCStatus) -> [HTTPField] {
    var fields = [HTTPField("grpc-status", "\(status.code.rawValue)")]
    if !status.message.isEmpty {
      let text = String(decoding: GRPCStatus.percentEncode(status.message), as: UTF8.self)
      fields.append(HTTPField("grpc-message", text))
    }
    if let hint = status.hint { fields.append(HTTPField("apus-hint", hint)) }
    return fields
  }

  /// Answers a request with trailers only.
  func refuse(_ stream: Int32, httpStatus: Int, _ status: GRPCStatus) {
    let fields =
      [HTTPField(":status", "\(httpStatus)"), HTTPField("content-type", "application/grpc")]
      + Self.trailers(status)
    PackedFields(fields).withFields {
      _ = nghttp2_submit_response(connection.raw, stream, $0.baseAddress, $0.count, nil)
    }
  }
}
