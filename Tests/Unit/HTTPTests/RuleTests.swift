import ApusBase
import ApusHTTP
import ApusTestSupport
import Testing

@Suite struct ProtocolRuleTests {
  @Test func gzipIsAnsweredWithGzip() {
    let wire = Wire()
    let question = [UInt8](repeating: 7, count: 100_000)
    wire.recorder.onMessage = { call, message in call.send(message: message) }
    wire.recorder.onHalfClose = { $0.finish(.ok) }
    let (call, outcome) = wire.start(compresses: true)
    call.send(message: question)
    call.send(message: [])
    call.halfClose()
    let carried = wire.run()
    #expect(wire.recorder.messages == [question, []])
    #expect(outcome.messages == [question, []])
    #expect(carried < 5000, "both directions must have been compressed")
  }

  @Test func aLongAnswerIsCompressedInSlicesBetweenThoseOfOthers() {
    let wire = Wire()
    var asked: [ServerCall] = []
    wire.recorder.onHalfClose = { asked.append($0) }
    let outcomes = (0..<3).map { _ in
      let (call, outcome) = wire.start(compresses: true)
      call.halfClose()
      return outcome
    }
    wire.run()
    let long = pattern(300_000)
    asked[0].reply(message: Array(long[..<1000]), rest: [Array(long[1000...]), []])
    asked[1].send(message: long)
    asked[2].reply(message: [1])
    for _ in 0..<3 { wire.server.compressSlice() }
    #expect(asked.map { $0.queuedBytes > 200_000 } == [true, true, false])
    #expect(asked[2].queuedBytes > 1, "it has its frame")
    asked[1].abort()
    wire.run()
    #expect(outcomes.map(\.messages) == [[long], [], [[1]]])
    #expect(outcomes.map { $0.status?.isOK } == [true, false, true])
  }

  @Test func gzipBombIsBounded() {
    var configuration = GRPCServerConfiguration()
    configuration.receiveMessageBytesMax = 1000
    let wire = Wire(server: configuration)
    let (call, outcome) = wire.start(compresses: true)
    call.send(message: [UInt8](repeating: 0, count: 100_000))
    wire.run()
    #expect(
      outcome.status
        == GRPCStatus(
          .resourceExhausted,
          "grpc: received message after decompression larger than max (1001 vs. 1000)"))
    #expect(wire.recorder.messages.isEmpty)
    #expect(wire.recorder.log.last == "cancelled")
  }

  @Test func unknownEncodingIsRefused() {
    let wire = Wire()
    let (_, outcome) = wire.start(metadata: [HTTPField("grpc-encoding", "snappy")])
    wire.run()
    #expect(
      outcome.status
        == GRPCStatus(
          .unimplemented, "grpc: Decompressor is not installed for grpc-encoding \"snappy\""))
    #expect(wire.recorder.log.isEmpty)
  }

  @Test func oversizeIsRefusedOnItsPrefix() {
    let wire = Wire()
    let (call, outcome) = wire.start()
    call.send(message: pattern(2_097_153))
    wire.run()
    #expect(
      outcome.status
        == GRPCStatus(
          .resourceExhausted, "grpc: received message larger than max (2097153 vs. 2097152)"))
    #expect(wire.recorder.log == ["start /s.S/M", "cancelled"])
  }

  @Test(arguments: [
    (
      Frame.data(1, [1, 0, 0, 0, 1, 9]), "grpc: compressed flag set with identity or empty encoding"
    ),
    (Frame.data(1, [2, 0, 0, 0, 0]), "grpc: received unexpected payload format 2"),
    (Frame.data(1, [0, 0, 0, 0, 9, 1], ends: true), "unexpected EOF"),
  ])
  func brokenFramingIsInternal(frame: [UInt8], text: String) {
    let recorder = Recorder()
    let session = GRPCServerSession(configuration: GRPCServerConfiguration(), delegate: recorder)
    #expect(session.take(Frame.preface + Frame.request(1) + frame))
    #expect(recorder.log == ["start /s.S/M", "cancelled"])
    #expect(outcomeOfStream1(session.takeOutput()).status == GRPCStatus(.internal, text))
    session.close()
    #expect(recorder.log.count == 2)
  }

  @Test func wrongContentTypeIs415() {
    let recorder = Recorder()
    let session = GRPCServerSession(configuration: GRPCServerConfiguration(), delegate: recorder)
    _ = session.take(Frame.preface + Frame.request(1, type: "text/html", ends: true))
    let output = session.takeOutput()
    #expect(firstStatus(output) == 415)
    #expect(
      outcomeOfStream1(output).status
        == GRPCStatus(.invalidArgument, "invalid gRPC request content-type \"text/html\""))
    #expect(recorder.log.isEmpty)
    session.close()
  }

  /// The status in the first HEADERS frame: an index of HPACK's table, or three plain digits.
  private func firstStatus(_ output: [UInt8]) -> Int? {
    var at = 0
    while at + 9 <= output.count {
      let length = Int(output[at]) << 16 | Int(output[at + 1]) << 8 | Int(output[at + 2])
      if output[at + 3] == 1 {
        let body = output[(at + 9)..<(at + 9 + length)]
        let indexed: [UInt8: Int] = [0x88: 200, 0x8c: 400, 0x8d: 404]
        if let first = body.first, let status = indexed[first] { return status }
        return Int(String(decoding: body.dropFirst(2).prefix(3), as: UTF8.self))
      }
      at += 9 + length
    }
    return nil
  }

  private static let required = [(":method", "POST"), (":scheme", "http"), (":path", "/s.S/M")]
  private static let type = [("content-type", "application/grpc")]

  /// The log of a server that gets a request with these header fields, and the code with which it resets the stream.
  private func request(_ fields: [(String, String)]) -> (calls: Int, reset: UInt8?) {
    let recorder = Recorder()
    let session = GRPCServerSession(configuration: GRPCServerConfiguration(), delegate: recorder)
    _ = session.take(Frame.preface + Frame.frame(1, 4, 1, Frame.block(fields)))
    let output = session.takeOutput()
    defer { session.close() }
    let resets = (0..<max(0, output.count - 12)).first {
      output[$0...].starts(with: [0, 0, 4, 3, 0, 0, 0, 0, 1])
    }
    return (session.openCallCount, resets.map { output[$0 + 12] })
  }

  /// As etcd's clients send it: of a URL, of a Unix socket, and those of etcd 3.5.0.
  @Test(arguments: ["http://127.0.0.1:2379", "/run/apus.sock", "#initially=[http://a:1;b:2]", ""])
  func anyAuthorityWillDo(authority: String) {
    let (calls, reset) = request(Self.required + [(":authority", authority)] + Self.type)
    #expect(calls == 1 && reset == nil)
  }

  @Test func malformedHeadersResetTheStream() {
    let (required, type) = (Self.required, Self.type)
    for fields in [
      Array(required.dropFirst()) + type, Array(required.dropLast()) + type,
      required + [(":method", "POST")] + type, required + type + [(":authority", "x")],
      required + [(":status", "200")] + type, required + type + [("Upper", "case")],
      required + type + [("connection", "close")], required + type + [("a b", "c")],
      required + type + [("line", "a\nb")], [(":path", "/s\0")] + required.dropLast() + type,
    ] {
      let (calls, reset) = request(fields)
      #expect(calls == 0 && reset == 1, "\(fields)")
    }
  }

  @Test func malformedTimeoutAndWrongMethodAreRefused() {
    for (request, status) in [
      (Frame.request(1, [("grpc-timeout", "5x")], ends: true), 400),
      (Frame.request(1, method: "GET", ends: true), 405),
    ] {
      let recorder = Recorder()
      let session = GRPCServerSession(
        configuration: GRPCServerConfiguration(), delegate: recorder)
      _ = session.take(Frame.preface + request)
      let output = session.takeOutput()
      #expect(recorder.log.isEmpty)
      #expect(firstStatus(output) == status)
      #expect(outcomeOfStream1(output).status?.code == .internal)
      #expect(session.openCallCount == 0)
      session.close()
    }
  }

  @Test func plainRequestsReachTheHandlerWhenAllowed() {
    var configuration = GRPCServerConfiguration()
    configuration.acceptsHTTP = true
    let recorder = Recorder()
    recorder.onHTTP = { call, _, body in
      #expect(call.metadata("content-type") == "application/json")
      call.respond(status: 200, headers: [HTTPField("content-type", "text/plain")], body: body)
    }
    let session = GRPCServerSession(configuration: configuration, delegate: recorder)
    _ = session.take(
      Frame.preface + Frame.request(1, method: "PUT", path: "/health", type: "application/json")
        + Frame.data(1, bytes("hello ")) + Frame.data(1, bytes("there"), ends: true))
    #expect(recorder.log == ["http PUT /health 11"])
    let output = session.takeOutput()
    #expect(firstStatus(output) == 200)
    #expect(output.suffix(20) == Frame.data(1, bytes("hello there"), ends: true)[...])
    #expect(session.openCallCount == 0)
    session.close()
  }

  /// Clients that are sending still get to read the answer; the stream is not kept open for ever.
  @Test func answersBeforeTheBodyAreNotResetAtOnce() {
    var configuration = GRPCServerConfiguration()
    configuration.acceptsHTTP = true
    let recorder = Recorder()
    recorder.onHTTPHead = { call in
      call.respond(status: 400, headers: [HTTPField("X-Why", "early")], body: bytes("no"))
    }
    let session = GRPCServerSession(configuration: configuration, delegate: recorder)
    let second: UInt64 = 1_000_000_000
    let head = Frame.request(1, path: "/v3/x", type: "application/json")
    _ = session.take(Frame.preface + head, now: second)
    let answer = session.takeOutput()
    #expect(firstStatus(answer) == 400)
    #expect(answer.suffix(11) == Frame.data(1, bytes("no"), ends: true)[...])
    _ = session.take(Frame.data(1, bytes("body")), now: 2 * second)
    #expect(session.tick(now: .at(3 * second)))
    #expect(session.takeOutput().isEmpty && session.openCallCount == 1)
    #expect(session.tick(now: .at(8 * second)))
    #expect(session.takeOutput() == Frame.frame(3, 0, 1, [0, 0, 0, 0]))
    #expect(session.openCallCount == 0)
    session.close()
  }

  @Test func httpErrorsMapToCodes() {
    #expect(GRPCStatus.code(forHTTPStatus: 404) == .unimplemented)
    #expect(GRPCStatus.code(forHTTPStatus: 503) == .unavailable)
    #expect(GRPCStatus.code(forHTTPStatus: 418) == .unknown)
    #expect(GRPCStatus.code(forHTTP2Error: 7) == .unavailable)
    #expect(GRPCStatus.code(forHTTP2Error: 11) == .resourceExhausted)
  }
}

@Suite struct ConnectionRuleTests {
  private static let second: UInt64 = 1_000_000_000

  @Test func gracefulShutdownFinishesOpenCalls() {
    let wire = Wire()
    let (call, outcome) = wire.start()
    wire.run()
    wire.server.shutdown(now: .at(wire.now))
    wire.run()
    #expect(wire.client.isDraining)
    #expect(!wire.server.isFinished)
    let (refused, refusedOutcome) = wire.start()
    wire.run()
    #expect(!refused.isEnded)
    #expect(wire.client.tick(now: wire.now))
    #expect(refusedOutcome.status?.code == .unavailable)
    wire.answerEachCall(with: [1])
    call.halfClose()
    wire.run()
    #expect(outcome.status == .ok)
    #expect(wire.server.isFinished)
    #expect(wire.client.isFinished)
  }

  @Test func shutdownNeedsNoAcknowledgement() {
    let wire = Wire()
    wire.run()
    wire.server.shutdown(now: 0)
    _ = wire.server.takeOutput()
    #expect(wire.server.tick(now: .at(4 * Self.second)))
    #expect(!wire.server.isFinished)
    _ = wire.server.tick(now: .at(5 * Self.second))
    _ = wire.server.takeOutput()
    #expect(wire.server.isFinished)
  }

  @Test func callsThatCrossTheFirstGoAwayAreServed() {
    let wire = Wire()
    wire.answerEachCall(with: [9])
    wire.run()
    let (call, outcome) = wire.start()
    call.halfClose()
    wire.server.shutdown(now: .at(wire.now))
    wire.run()
    #expect(outcome.status == .ok)
  }

  private func ping(_ session: GRPCServerSession, at seconds: UInt64) -> Bool {
    session.take(Frame.frame(6, 0, 0, [0, 1, 2, 3, 4, 5, 6, 7]), now: seconds * Self.second)
  }

  @Test func idlePingsAreForgivenThreeTimes() {
    let session = GRPCServerSession(
      configuration: GRPCServerConfiguration(), delegate: Recorder())
    _ = session.take(Frame.preface)
    #expect(ping(session, at: 10))
    #expect(ping(session, at: 20))
    #expect(ping(session, at: 30))
    _ = session.takeOutput()
    #expect(!ping(session, at: 40))
    let output = session.takeOutput()
    #expect(String(decoding: output, as: UTF8.self).contains("too_many_pings"))
    #expect(session.isFinished)
    #expect(session.endReason == "too_many_pings")
    session.close()
  }

  @Test func pingsWithOpenCallsMayComeEveryFiveSeconds() {
    let session = GRPCServerSession(
      configuration: GRPCServerConfiguration(), delegate: Recorder())
    _ = session.take(Frame.preface + Frame.request(1))
    for turn in 1...20 { #expect(ping(session, at: UInt64(turn) * 5)) }
    #expect(ping(session, at: 101))
    #expect(ping(session, at: 102))
    #expect(!ping(session, at: 103))
    session.close()
  }

  @Test func answersResetTheStrikes() {
    let recorder = Recorder()
    let session = GRPCServerSession(
      configuration: GRPCServerConfiguration(), delegate: recorder)
    _ = session.take(Frame.preface + Frame.request(1))
    for turn in 1...20 {
      recorder.calls[0].send(message: [1])
      _ = session.takeOutput()
      #expect(ping(session, at: UInt64(turn)))
    }
    session.close()
  }

  @Test func serverPingsAQuietPeerAndGivesUp() {
    let wire = Wire()
    wire.run()
    let start = wire.now
    #expect(wire.server.tick(now: .at(start + 7199 * Self.second)))
    #expect(!wire.server.wantsWrite)
    #expect(wire.server.tick(now: .at(start + 7200 * Self.second)))
    #expect(wire.server.wantsWrite)
    _ = wire.server.takeOutput()
    #expect(wire.server.tick(now: .at(start + 7219 * Self.second)))
    #expect(!wire.server.tick(now: .at(start + 7220 * Self.second)))
    #expect(wire.server.isFinished)
  }

  @Test func clientEndsCallsAtTheirDeadline() {
    let wire = Wire()
    let (_, outcome) = wire.start(timeout: Self.second)
    wire.run()
    #expect(wire.client.nextDeadline == wire.now + Self.second)
    #expect(wire.client.tick(now: wire.now + Self.second - 1))
    #expect(outcome.status == nil)
    _ = wire.client.tick(now: wire.now + Self.second)
    wire.run()
    #expect(outcome.status == GRPCStatus(.deadlineExceeded, "context deadline exceeded"))
    #expect(wire.recorder.log.last == "cancelled")
  }

  @Test func clientKeepalive() {
    var configuration = GRPCClientConfiguration(authority: "x")
    configuration.keepaliveInterval = .seconds(10)
    configuration.keepaliveTimeout = .seconds(1)
    let wire = Wire(client: configuration)
    let (_, outcome) = wire.start()
    wire.run()
    wire.now += 10 * Self.second
    #expect(wire.client.tick(now: wire.now))
    wire.run()
    #expect(wire.client.tick(now: wire.now + Self.second), "the answer arrived")
    #expect(wire.client.tick(now: wire.now + 10 * Self.second))
    #expect(!wire.client.tick(now: wire.now + 11 * Self.second))
    wire.client.close()
    #expect(outcome.status?.code == .unavailable)
  }

  @Test func streamLimits() {
    var configuration = GRPCServerConfiguration()
    configuration.concurrentStreamsMax = 3
    let wire = Wire(server: configuration)
    wire.run()
    let outcomes = (0..<5).map { _ in wire.start().1 }
    wire.run()
    #expect(wire.server.openCallCount == 3, "the client keeps the rest back")
    wire.recorder.onStart = { $0.finish(.ok) }
    for call in wire.recorder.calls { call.finish(.ok) }
    wire.run()
    #expect(outcomes.allSatisfy { $0.status == .ok })

    configuration.concurrentStreamsMax = nil
    configuration.openStreamsMax = 2
    let open = Wire(server: configuration)
    let more = (0..<3).map { _ in open.start().1 }
    open.run()
    #expect(more.map { $0.status?.code } == [nil, nil, .unavailable])
  }

  /// Twenty seconds without a ping, and without giving the client up.
  @Test(arguments: [(0, 5_000_000_000), (1_000_000_000, 0), (0, 0)] as [(UInt64, UInt64)])
  func keepaliveWithAZeroIsTheDefault(interval: UInt64, timeout: UInt64) {
    var configuration = GRPCServerConfiguration()
    configuration.setKeepalive(interval: .nanoseconds(interval), timeout: .nanoseconds(timeout))
    let session = GRPCServerSession(configuration: configuration, delegate: Recorder())
    #expect(session.take(Frame.preface))
    _ = session.takeOutput()
    for second in 1...20 {
      #expect(session.tick(now: .at(UInt64(second) * Self.second)))
      #expect(session.takeOutput().isEmpty)
    }
    #expect(session.tick(now: .at(7201 * Self.second)))
    #expect(session.takeOutput().starts(with: [0, 0, 8, 6]))
    session.close()
  }

  /// Calls that were cancelled while nothing was read come all at once, and others are open beside them.
  @Test func manyCancelledCallsEndNoOthers() {
    let recorder = Recorder()
    let session = GRPCServerSession(configuration: GRPCServerConfiguration(), delegate: recorder)
    #expect(session.take(Frame.preface + Frame.request(1)))
    let streams = (1...20_000).map { UInt32(2 * $0 + 1) }
    #expect(session.take(streams.flatMap { Frame.request($0) }))
    #expect(session.take(streams.flatMap { Frame.frame(3, 0, $0, [0, 0, 0, 8]) }))
    _ = session.takeOutput()
    #expect(recorder.log.count { $0 == "cancelled" } == 20_000)
    // A thousandth of a second later there is room for a call again.
    #expect(session.take(Frame.request(50_001), now: 1_000_001))
    #expect(session.openCallCount == 2)
    session.close()
  }

  @Test func floodsEndTheConnection() {
    var configuration = GRPCServerConfiguration()
    configuration.streamResetsBurst = 50
    configuration.streamResetsPerSecond = 1
    configuration.streamRefusalsBurst = 20
    let recorder = Recorder()
    let resets = GRPCServerSession(configuration: configuration, delegate: recorder)
    var isOpen = resets.take(Frame.preface)
    for index in 0..<100 where isOpen {
      let stream = UInt32(2 * index + 1)
      isOpen = resets.take(Frame.request(stream) + Frame.frame(3, 0, stream, [0, 0, 0, 8]))
      _ = resets.takeOutput()
      #expect(isOpen == (index < 70))
    }
    #expect(recorder.calls.count == 50, "those beyond are refused before anybody looks at them")
    resets.close()

    let empty = GRPCServerSession(
      configuration: GRPCServerConfiguration(), delegate: Recorder())
    #expect(empty.take(Frame.preface + Frame.request(1)))
    let flood = (0..<1001).flatMap { _ in Frame.data(1, []) }
    #expect(!empty.take(flood))
    empty.close()

    let settings = GRPCServerSession(
      configuration: GRPCServerConfiguration(), delegate: Recorder())
    #expect(!settings.take(Frame.preface + (0..<2000).flatMap { _ in Frame.frame(4, 0, 0, []) }))
    settings.close()
  }

  @Test func hugeHeadersAreRefused() {
    var configuration = GRPCServerConfiguration()
    configuration.headerListBytesMax = 4096
    let wire = Wire(server: configuration)
    let (_, outcome) = wire.start(
      metadata: [HTTPField("x", String(repeating: "y", count: 4096))])
    wire.run()
    #expect(outcome.status?.code == .resourceExhausted)
    #expect(wire.recorder.log.isEmpty)
    wire.answerEachCall(with: [])
    let (call, next) = wire.start()
    call.halfClose()
    wire.run()
    #expect(next.status == .ok)
  }

  /// A literal field, entered into the table or not.
  private func field(_ name: String, _ value: [UInt8], entersTable: Bool) -> [UInt8] {
    func length(_ count: Int) -> [UInt8] {
      guard count >= 127 else { return [UInt8(count)] }
      var (rest, bytes) = (count - 127, [UInt8(127)])
      while rest >= 128 {
        bytes.append(UInt8(rest & 127 | 128))
        rest >>= 7
      }
      return bytes + [UInt8(rest)]
    }
    return [entersTable ? 0x40 : 0] + length(name.utf8.count) + Array(name.utf8)
      + length(value.count) + value
  }

  private func longRequest(_ stream: UInt32, _ fields: [UInt8]) -> [UInt8] {
    let required = [(":method", "POST"), (":scheme", "http"), (":path", "/s.S/M")]
    let block = Frame.block(required + [("content-type", "application/grpc")]) + fields
    return stride(from: 0, to: block.count, by: 16_384).flatMap { start in
      let end = min(start + 16_384, block.count)
      return Frame.frame(
        start == 0 ? 1 : 9, end == block.count ? 4 : 0, stream, Array(block[start..<end]))
    }
  }

  /// One field, or many, of more than nghttp2 takes; entered into the table or not; in one piece or in many.
  @Test(arguments: [
    (1, 90_000, false), (1, 90_000, true), (1, 900_000, true), (90, 1000, true), (700, 1000, true),
    (700, 1000, false), (5, 100_000, true),
  ])
  func tooMuchMetadataEndsItsCallAlone(fields: Int, bytes: Int, entersTable: Bool) {
    for piece in [Int.max, 5000, 7] where piece > 7 || fields * bytes < 100_000 {
      let recorder = Recorder()
      let session = GRPCServerSession(configuration: GRPCServerConfiguration(), delegate: recorder)
      #expect(session.take(Frame.preface + Frame.request(3)))
      _ = session.takeOutput()
      let value = pattern(bytes).map { 97 + $0 % 26 }
      let metadata = (0..<fields).flatMap { field("x\($0)", value, entersTable: entersTable) }
      // What the table holds last has index 62; the request after the refused one refers to it.
      let last = field("last", Array("v".utf8), entersTable: true)
      var rest = longRequest(5, metadata + last)[...]
      while !rest.isEmpty {
        #expect(session.take(Array(rest.prefix(piece))))
        rest = rest.dropFirst(piece)
      }
      let answer = String(decoding: session.takeOutput(), as: UTF8.self)
      #expect(recorder.calls.count == 1 && session.openCallCount == 1)
      #expect(!answer.isEmpty)
      #expect(session.take(longRequest(7, [UInt8(0x80) | 62])))
      #expect(recorder.calls.last?.metadata("last") == "v")
      session.close()
    }
  }

  @Test func whatIsWithinTheLimitArrives() {
    let recorder = Recorder()
    let session = GRPCServerSession(configuration: GRPCServerConfiguration(), delegate: recorder)
    let value = pattern(60_000).map { 97 + $0 % 26 }
    #expect(session.take(Frame.preface + longRequest(1, field("x", value, entersTable: false))))
    #expect(recorder.calls.first?.metadata("x") == String(decoding: value, as: UTF8.self))
    // More than any server takes.
    let endless = (0..<70).flatMap { _ in Frame.frame(9, 0, 3, pattern(16_384)) }
    #expect(!session.take(Frame.frame(1, 0, 3, []) + endless))
    #expect(session.endReason == "too_much_metadata")
    session.close()
  }

  @Test func bytesThatAreNotHTTP2() {
    let session = GRPCServerSession(
      configuration: GRPCServerConfiguration(), delegate: Recorder())
    #expect(!session.take(bytes("GET / HTTP/1.1\r\n\r\nxxxxxxxxxxxxxxxxx")))
    #expect(session.isFinished)
    #expect(!session.endReason.isEmpty)
    session.close()
  }
}
