import ApusHTTP
import EtcdClient
import Testing

/// A session whose server is written by hand, frame by frame.
private final class Peer: CallSessionOwner {
  private lazy var session = CallSession(
    CallSession.Settings(fields: RequestFields(authority: "h", isSecure: false)), owner: self,
    reserved: reserved)
  private let reserved: Int
  private(set) var log: [String] = []

  init(reserved: Int = 0) { self.reserved = reserved }

  func session(received message: UnsafeRawBufferPointer, for call: Int) {
    log.append("\(call) got \(String(decoding: message, as: UTF8.self))")
  }
  func session(ended call: Int, code: Int, message: String) {
    log.append("\(call) ended \(code) \(message)")
  }
  func sessionHasOutput() {}

  func call(_ method: EtcdMethod = .range) -> Int {
    let call = session.begin(method, [])
    session.send(Array("question".utf8), on: call)
    session.halfClose(call)
    return call
  }

  /// A call at a reserved place, of which the outcome alone matters.
  func call(at place: Int) {
    var request = CallSession.frameRoom + Array("question".utf8)
    session.begin(at: place, .put, &request)
  }

  func cancel(_ call: Int) { session.cancel(call) }
  func pause(_ call: Int) { session.pause(call) }
  func resume(_ call: Int) { session.resume(call) }

  /// What the session has for the server.
  func output() -> [UInt8] {
    var bytes: [UInt8] = []
    session.appendOutput(to: &bytes)
    return bytes
  }

  @discardableResult
  func receive(_ bytes: [UInt8]) -> Bool { bytes.withUnsafeBytes { session.receive($0) } }
}

private func frame(_ kind: UInt8, flags: UInt8 = 0, stream: UInt8 = 0, _ payload: [UInt8])
  -> [UInt8]
{
  [0, UInt8(payload.count >> 8), UInt8(truncatingIfNeeded: payload.count), kind, flags]
    + [0, 0, 0, stream] + payload
}

/// :status 200 and the content type of gRPC; a message; grpc-status 0.
private let headers: [UInt8] = [0x88, 0x0f, 16, 16] + Array("application/grpc".utf8)
private func message(_ text: String) -> [UInt8] { GRPCMessageFramer.frame(Array(text.utf8)) }
private let trailers: [UInt8] = [0, 11] + Array("grpc-status".utf8) + [1, 0x30]

@Suite struct CallSessionTests {
  @Test func anAnswerInPieces() {
    let peer = Peer()
    let call = peer.call()
    #expect(peer.output().starts(with: Array("PRI * HTTP/2.0".utf8)))
    let answer =
      frame(1, flags: 4, stream: 1, headers) + frame(0, stream: 1, message("one") + message("two"))
      + frame(1, flags: 5, stream: 1, trailers)
    for byte in answer { #expect(peer.receive([byte])) }
    #expect(peer.log == ["\(call) got one", "\(call) got two", "\(call) ended 0 "])
    #expect(peer.call() == call)
  }

  @Test func aPausedCallGetsEverythingLater() {
    let peer = Peer()
    let call = peer.call()
    _ = peer.output()
    peer.pause(call)
    peer.receive(
      frame(1, flags: 4, stream: 1, headers) + frame(0, stream: 1, message("one"))
        + frame(1, flags: 5, stream: 1, trailers))
    #expect(peer.log.isEmpty)
    peer.resume(call)
    #expect(peer.log == ["\(call) got one", "\(call) ended 0 "])
  }

  /// Else the second call would get no larger window, and would not notice that the server has given it up.
  @Test func aPlaceForgetsHowItsLastCallEnded() {
    let peer = Peer(reserved: 1)
    peer.call(at: 0)
    _ = peer.output()
    peer.receive(
      frame(1, flags: 4, stream: 1, headers) + frame(1, flags: 5, stream: 1, trailers))
    peer.call(at: 0)
    _ = peer.output()
    peer.receive(frame(3, stream: 3, [0, 0, 0, 8]))
    #expect(peer.log.count == 2)
    #expect(peer.log.last?.hasPrefix("0 ended 1 ") == true)
  }

  @Test func callsWaitInOrderForAStreamAndMayBeCancelledMeanwhile() {
    let peer = Peer()
    // SETTINGS_MAX_CONCURRENT_STREAMS 1.
    peer.receive(frame(4, [0, 3, 0, 0, 0, 1]))
    let (first, cancelled, second) = (peer.call(), peer.call(), peer.call())
    _ = peer.output()
    peer.cancel(cancelled)
    let third = peer.call()
    for stream: UInt8 in [1, 3, 5] {
      peer.receive(frame(1, flags: 5, stream: stream, headers + trailers))
      _ = peer.output()
    }
    #expect(third == cancelled)
    #expect(peer.log == [first, second, third].map { "\($0) ended 0 " })
  }

  @Test func aDepartingServerRefusesWhatItHasNotSeen() {
    let peer = Peer()
    let (seen, late) = (peer.call(), peer.call())
    _ = peer.output()
    peer.receive(frame(7, [0, 0, 0, 1, 0, 0, 0, 0]))
    #expect(peer.log == ["\(late) ended 14 stream terminated by RST_STREAM with error code: 7"])
    let isAlive = peer.receive(
      frame(1, flags: 4, stream: 1, headers) + frame(1, flags: 5, stream: 1, trailers))
    #expect(peer.log.last == "\(seen) ended 0 " && !isAlive)
  }

  @Test func aPageOfSomebodyElseIsNoAnswer() {
    let peer = Peer()
    let call = peer.call()
    _ = peer.output()
    let page: [UInt8] = [0x08, 3] + Array("502".utf8) + [0x0f, 16, 9] + Array("text/html".utf8)
    peer.receive(frame(1, flags: 4, stream: 1, page) + frame(0, flags: 1, stream: 1, [60, 104]))
    #expect(
      peer.log == ["\(call) ended 14 unexpected HTTP status code received from server: 502"])
  }

  @Test func aServerWithoutATableGetsAllFieldsEachTime() {
    let peer = Peer()
    _ = peer.call()
    let first = peer.output()
    _ = peer.call()
    #expect(peer.output().count < first.count / 2)
    // SETTINGS_HEADER_TABLE_SIZE 0.
    peer.receive(frame(4, [0, 1, 0, 0, 0, 0]))
    for hasUpdate in [true, false] {
      _ = peer.call()
      let output = peer.output()
      #expect(output.contains(Array("/etcdserverpb.KV/Range".utf8)))
      #expect(output.contains([0x20, 0x83, 0x86]) == hasUpdate)
    }
  }

  @Test func framesThatNobodyMaySendEndTheConnection() {
    #expect(!Peer().receive([1, 0, 0, 0, 0, 0, 0, 0, 1]))
    #expect(!Peer().receive(frame(1, flags: 4, stream: 1, [0xff, 0xff, 0xff, 0xff, 0xff])))
  }
}
