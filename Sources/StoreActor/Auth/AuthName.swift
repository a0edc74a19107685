public import ApusBase
import ApusStorage

/// The name of a user or a role: bytes, as in etcd.
///
/// Releases up to 3.6 take names that are no UTF-8. And Swift's strings are equal when they only look alike
/// (an accented letter in one piece or in two), which would make two users one.
public struct AuthName: Hashable, Comparable, Sendable, CustomStringConvertible {
  public let bytes: Bytes

  public init(_ bytes: Bytes) { self.bytes = bytes }

  public init(_ text: String) { bytes = Bytes(text.utf8) }

  public static func < (left: AuthName, right: AuthName) -> Bool {
    left.bytes.precedes(right.bytes)
  }

  public var isEmpty: Bool { bytes.isEmpty }

  /// Whether a store can hold it.
  public var fits: Bool { bytes.count <= Backend.keyBytesMax }

  /// Whether it is UTF-8.
  public var isText: Bool { String(validating: bytes, as: UTF8.self) != nil }

  /// For people and answers: what is no UTF-8 is shown as U+FFFD.
  public var text: String { String(decoding: bytes, as: UTF8.self) }

  public var description: String { text }

  static let root = AuthName("root")
}

extension AuthName: ExpressibleByStringLiteral {
  public init(stringLiteral text: String) { self.init(text) }
}
