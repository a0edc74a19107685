import ApusHTTP
import EtcdAPI
import EtcdClient
import FoundationEssentials
import SwiftProtobuf

/// A read as EtcdClient makes it, without tasks and sockets: request out, answer in.
final class ClientPath: CallSessionOwner {
  private static let batch = 16

  private var answers = 0
  private lazy var session = CallSession(
    CallSession.Settings(fields: RequestFields(authority: "m", isSecure: false)), owner: self)

  func session(received message: UnsafeRawBufferPointer, for call: Int) {
    let response = try? Etcdserverpb_RangeResponse(
      serializedBytes: RawSpan(_unsafeBytes: message))
    if response?.kvs.count == 1 { answers += 1 }
  }

  func session(ended call: Int, code: Int, message: String) {
    precondition(code == 0, message)
  }

  func sessionHasOutput() {}

  private func key(_ number: Int) -> [UInt8] { Array("budget/\(100_000 + number % 1000)".utf8) }

  func run(_ count: Int) throws {
    var answer = Etcdserverpb_RangeResponse()
    answer.kvs = [.with { ($0.key, $0.value) = (Data(key(0)), Data(repeating: 7, count: 256)) }]
    let message = GRPCMessageFramer.frame(try answer.serializedBytes())
    var output: [UInt8] = []
    var input: [UInt8] = []
    // One WINDOW_UPDATE for the whole run, because the client opens no stream while the window is 0.
    appendFrame(kind: 8, flags: 0, stream: 0, [0x40, 0, 0, 0], to: &input)
    _ = input.withUnsafeBytes { session.receive($0) }
    for first in stride(from: 0, to: count, by: Self.batch) {
      input.removeAll(keepingCapacity: true)
      for number in first..<first + Self.batch {
        var request = Etcdserverpb_RangeRequest()
        request.key = Data(key(number))
        let call = session.begin(.range, [])
        session.send(try request.serializedBytes(), on: call)
        session.halfClose(call)
        appendAnswer(message, stream: 2 * number + 1, to: &input)
      }
      output.removeAll(keepingCapacity: true)
      session.appendOutput(to: &output)
      _ = input.withUnsafeBytes { session.receive($0) }
    }
    precondition(answers >= count, "reads without an answer")
  }

  /// As servers send it: the fields are in the connection's table after the first answer.
  private func appendAnswer(_ message: [UInt8], stream: Int, to input: inout [UInt8]) {
    let isFirst = stream == 1
    let headers = isFirst ? [0x88, 0x5f, 16] + Array("application/grpc".utf8) : [0x88, 0xbf]
    let trailers = isFirst ? [0x40, 11] + Array("grpc-status".utf8) + [1, 0x30] : [0xbe]
    appendFrame(kind: 1, flags: 4, stream: stream, headers, to: &input)
    appendFrame(kind: 0, flags: 0, stream: stream, message, to: &input)
    appendFrame(kind: 1, flags: 5, stream: stream, trailers, to: &input)
  }

  private func appendFrame(
    kind: UInt8, flags: UInt8, stream: Int, _ payload: [UInt8], to input: inout [UInt8]
  ) {
    input += [0, UInt8(payload.count >> 8), UInt8(truncatingIfNeeded: payload.count), kind, flags]
    for shift in [24, 16, 8, 0] { input.append(UInt8(truncatingIfNeeded: stream >> shift)) }
    input += payload
  }
}
