// What the server sends.

import ApusBase
import ApusHTTP

/// Error codes of HTTP/2 that a client gives.
enum ResetCode: UInt32 {
  case noError = 0
  case cancel = 8
}

extension CallSession {
  private static let headerBytesMax = 1 << 20
  /// HTTP/2's code for a call that was certainly not looked at.
  private static let refused: UInt32 = 7

  func received(_ head: FrameHead, _ payload: UnsafeRawBufferPointer) {
    if let block, head.kind != .continuation || head.stream != block.head.stream {
      return fail("the server broke off a header block")
    }
    switch head.kind {
    case .data: data(head, payload)
    case .headers: headers(head, payload)
    case .continuation: continuation(head, payload)
    case .pushPromise: fail("the server pushed an answer without being asked")
    case .reset where payload.count == 4: ended(head.stream, by: payload.number(at: 0))
    case .settings where !head.has(FrameHead.isAcknowledgement): takeSettings(payload)
    case .ping where !head.has(FrameHead.isAcknowledgement):
      control.appendFrame(.ping, count: payload.count, flags: FrameHead.isAcknowledgement)
      control.append(contentsOf: payload)
    case .goAway where payload.count >= 8: drain(last: payload.number(at: 0) & 0x7fff_ffff)
    case .windowUpdate where payload.count == 4:
      widen(head.stream, by: Int(payload.number(at: 0) & 0x7fff_ffff))
    default: break
    }
  }

  // MARK: Messages

  private func data(_ head: FrameHead, _ payload: UnsafeRawBufferPointer) {
    guard let content = head.content(of: payload) else {
      return fail("the server sent a malformed frame")
    }
    receivedBytes += content.count
    // Padding counts, too.
    unacknowledged += head.count
    acknowledgeConnection()
    guard let call = streams[head.stream] else { return }
    if calls[call].takesMessages {
      collect(content, for: call, head.stream)
      guard streams[head.stream] == call else { return }
    }
    if calls[call].isPaused {
      calls[call].withheld += head.count
    } else {
      acknowledge(head.count, call)
    }
    if head.has(FrameHead.endsStream) { remoteEnded(head.stream, call) }
  }

  @inline(__always)
  func acknowledgeConnection() {
    guard unacknowledged >= settings.connectionWindowBytes / 2, !holdsWindow else { return }
    control.appendWindowUpdate(unacknowledged)
    unacknowledged = 0
  }

  private func acknowledge(_ bytes: Int, _ call: Int) {
    calls[call].unacknowledged += bytes
    guard calls[call].unacknowledged >= settings.streamWindowBytes / 2 else { return }
    if !calls[call].hasRemoteEnded {
      control.appendWindowUpdate(calls[call].unacknowledged, stream: calls[call].stream)
    }
    calls[call].unacknowledged = 0
  }

  func acknowledgeWithheld(_ call: Int) {
    acknowledge(calls[call].withheld, call)
    calls[call].withheld = 0
  }

  private func collect(_ bytes: UnsafeRawBufferPointer, for call: Int, _ stream: UInt32) {
    if calls[call].isForeign { return }
    if calls[call].partial.isEmpty, !calls[call].isPaused {
      let used = deliver(bytes, for: call, stream)
      if used < bytes.count { calls[call].partial.append(contentsOf: bytes[used...]) }
      return
    }
    calls[call].partial.append(contentsOf: bytes)
    if !calls[call].isPaused { deliverPartial(call, stream) }
  }

  func deliverPartial(_ call: Int, _ stream: UInt32) {
    var bytes: [UInt8] = []
    swap(&bytes, &calls[call].partial)
    let used = bytes.withUnsafeBytes { deliver($0, for: call, stream) }
    guard used < bytes.count else { return }
    if used > 0 { bytes.removeFirst(used) }
    calls[call].partial = bytes
  }

  /// Hands over the whole messages at the head of `bytes` until the owner pauses or ends the call.
  ///
  /// - Returns: how many bytes are done with.
  private func deliver(
    _ bytes: UnsafeRawBufferPointer, for call: Int, _ stream: UInt32
  ) -> Int {
    var at = 0
    calls[call].isDelivering = true
    if calls[call].outstanding > 0, !bytes.isEmpty {
      at = deliverPiece(bytes, of: nil, for: call)
      guard streams[stream] == call else { return bytes.count }
    }
    while !calls[call].isPaused, bytes.count - at >= GRPCMessageFramer.prefixBytes {
      let count = Int(bytes.number(at: at + 1))
      let start = at + GRPCMessageFramer.prefixBytes
      let isCompressed = bytes[at] != 0
      guard !isCompressed || settings.usesGzip, count <= settings.messageBytesMax else {
        refuse(call, stream, isCompressed: isCompressed && !settings.usesGzip, count: count)
        return bytes.count
      }
      if isCompressed {
        guard bytes.count - start >= count else { break }
        at = start + count
        deliverCompressed(.init(rebasing: bytes[start..<at]), for: call, stream)
      } else if bytes.count - start >= count {
        at = start + count
        owner.session(received: UnsafeRawBufferPointer(rebasing: bytes[start..<at]), for: call)
      } else if count > Self.wholeMessageBytesMax, calls[call].takesPieces {
        calls[call].outstanding = count
        at = start + deliverPiece(.init(rebasing: bytes[start...]), of: count, for: call)
      } else {
        break
      }
      // The owner has ended it, and the place may carry another by now.
      guard streams[stream] == call else { return bytes.count }
    }
    calls[call].isDelivering = false
    return at
  }

  @inline(never)
  private func deliverCompressed(_ bytes: UnsafeRawBufferPointer, for call: Int, _ stream: UInt32) {
    guard let message = try? Gzip.decompress(bytes, limit: settings.messageBytesMax) else {
      reset(stream, .cancel)
      return end(call, GRPCStatus(.internal, "grpc: failed to decompress the received message"))
    }
    message.withUnsafeBytes { owner.session(received: $0, for: call) }
  }

  /// Hands over what `bytes` have of the outstanding message, and returns how much that is.
  private func deliverPiece(
    _ bytes: UnsafeRawBufferPointer, of byteCount: Int?, for call: Int
  ) -> Int {
    let piece = UnsafeRawBufferPointer(rebasing: bytes.prefix(calls[call].outstanding))
    calls[call].outstanding -= piece.count
    owner.session(receivedPiece: piece, of: byteCount, for: call)
    return piece.count
  }

  private func refuse(_ call: Int, _ stream: UInt32, isCompressed: Bool, count: Int) {
    reset(stream, .cancel)
    let status =
      isCompressed
      ? GRPCStatus(
        .internal, "grpc: compressed flag set with identity or empty encoding")
      : GRPCStatus(
        .resourceExhausted,
        "grpc: received message larger than max (\(count) vs. \(settings.messageBytesMax))")
    end(call, status)
  }

  // MARK: Headers

  private func headers(_ head: FrameHead, _ payload: UnsafeRawBufferPointer) {
    guard let content = head.content(of: payload) else {
      return fail("the server sent a malformed frame")
    }
    guard head.has(FrameHead.endsHeaders) else {
      block = (head, Array(content))
      return
    }
    complete(head, content)
  }

  private func continuation(_ head: FrameHead, _ payload: UnsafeRawBufferPointer) {
    block?.bytes.append(contentsOf: payload)
    guard let whole = block, whole.bytes.count <= Self.headerBytesMax else {
      return fail("the server sent a malformed header block")
    }
    guard head.has(FrameHead.endsHeaders) else { return }
    block = nil
    whole.bytes.withUnsafeBytes { complete(whole.head, $0) }
  }

  private func complete(_ head: FrameHead, _ block: UnsafeRawBufferPointer) {
    // Also of streams that are gone: the block may change the table.
    guard let outcome = responses.read(block) else {
      return fail("the server sent a malformed header block")
    }
    guard let call = streams[head.stream] else { return }
    calls[call].note(outcome)
    if head.has(FrameHead.endsStream) {
      remoteEnded(head.stream, call)
    } else if calls[call].isForeign {
      reset(head.stream, .cancel)
      end(call, calls[call].status)
    }
  }

  // MARK: Ends

  private func remoteEnded(_ stream: UInt32, _ call: Int) {
    calls[call].hasRemoteEnded = true
    // What waits for the owner comes first.
    if !calls[call].isPaused { finish(stream, call) }
  }

  /// The answer is complete, and delivered.
  func finish(_ stream: UInt32, _ call: Int) {
    if calls[call].isSent {
      endStream(stream)
    } else {
      // The server need not wait for the rest of the request.
      reset(stream, .noError)
    }
    guard calls[call].isOK else { return end(call, calls[call].status) }
    release(call)
    owner.session(ended: call, code: 0, message: "")
  }

  private func end(_ call: Int, _ status: GRPCStatus) {
    release(call)
    owner.session(ended: call, code: status.code.rawValue, message: status.message)
  }

  private func ended(_ stream: UInt32, by code: UInt32) {
    guard let call = streams[stream] else { return }
    // A reset behind a complete answer means that the server does not want the rest of the request.
    if calls[call].hasRemoteEnded { return }
    endStream(stream)
    end(call, Self.status(ofReset: code))
  }

  private static func status(ofReset code: UInt32) -> GRPCStatus {
    GRPCStatus(
      GRPCStatus.code(forHTTP2Error: code),
      "stream terminated by RST_STREAM with error code: \(code)")
  }

  /// The server takes no new calls, and none behind stream `last`.
  private func drain(last: UInt32) {
    isDraining = true
    for call in calls.indices where calls[call].isOpen {
      let stream = calls[call].stream
      guard stream == 0 || stream > last else { continue }
      if stream != 0 { streams.end(stream) }
      end(call, Self.status(ofReset: Self.refused))
    }
  }

  // MARK: Limits

  private func takeSettings(_ payload: UnsafeRawBufferPointer) {
    for start in stride(from: 0, to: payload.count - payload.count % 6, by: 6) {
      let value = Int(payload.number(at: start + 2))
      switch Setting(rawValue: UInt16(payload[start]) << 8 | UInt16(payload[start + 1])) {
      case .streams: streamsMax = value
      case .streamWindow:
        for call in calls.indices where calls[call].stream != 0 {
          calls[call].window += value - streamWindow
        }
        streamWindow = value
      case .tableBytes: requests.limitTable(to: value)
      default: break
      }
    }
    control.appendFrame(.settings, count: 0, flags: FrameHead.isAcknowledgement)
    wakeStalled()
  }

  private func widen(_ stream: UInt32, by bytes: Int) {
    if stream == 0 {
      window += bytes
    } else if let call = streams[stream] {
      calls[call].window += bytes
    }
    wakeStalled()
  }
}
