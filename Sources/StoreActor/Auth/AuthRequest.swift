public import ApusBase
import EtcdAPI
import SwiftProtobuf

/// A request about users or roles as it lies in the log.
///
/// All of them are a few texts and at most one message. They are read by hand since etcd up to 3.6 puts
/// texts there that are no UTF-8, which swift-protobuf refuses.
public struct AuthRequest: Sendable {
  private var contents: [Int: Bytes] = [:]

  public init(_ body: Bytes) throws {
    try body.withUnsafeBytes { buffer in
      var reader = ProtobufReader(buffer)
      while let field = try reader.next() { contents[field.number] = try field.bytes() }
    }
  }

  /// A text or the bytes of a message; empty if it was left out.
  public subscript(field: Int) -> Bytes { contents[field] ?? [] }

  public func name(_ field: Int) -> AuthName { AuthName(self[field]) }

  /// - Returns: nil if it was left out.
  func message<Message: SwiftProtobuf.Message>(_ field: Int) throws -> Message? {
    try contents[field].map { try Message(serializedBytes: $0) }
  }
}

/// A password as requests bring it.
public struct RequestedPassword: Sendable {
  /// From members of etcd 3.4.
  public var clear: Bytes = []
  /// A hash, in base 64.
  public var hashed: Bytes = []

  public init(clear: Bytes = [], hashed: Bytes = []) {
    self.clear = clear
    self.hashed = hashed
  }
}
