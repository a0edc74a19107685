// What keys and values are made of.

public import FoundationEssentials

extension EtcdClient {
  /// A key or a value: arbitrary bytes, usually text.
  ///
  /// It prints as text and can be compared with string literals: `entry.value == "on"`.
  public struct Bytes: Hashable, Sendable {
    /// The bytes as they are stored.
    public let data: Data

    /// Wraps arbitrary bytes.
    public init(_ data: Data) { self.data = data }

    /// The bytes decoded as UTF-8. Invalid sequences become replacement characters.
    public var string: String { String(decoding: data, as: UTF8.self) }
  }

  /// A type that can be used as a key or a value: `String`, `Substring`, `[UInt8]`, `Data` and
  /// ``Bytes``.
  public protocol BytesConvertible {
    /// The bytes to send.
    var etcdBytes: Bytes { get }
  }
}

extension EtcdClient.Bytes: ExpressibleByStringInterpolation, CustomStringConvertible {
  /// Encodes the text as UTF-8.
  public init(stringLiteral text: String) { self = text.etcdBytes }

  /// The bytes decoded as UTF-8.
  public var description: String { string }
}

extension EtcdClient.Bytes: Comparable {
  /// Compares byte by byte, which is the store's key order.
  public static func < (left: Self, right: Self) -> Bool {
    left.data.lexicographicallyPrecedes(right.data)
  }
}

extension EtcdClient.Bytes: EtcdClient.BytesConvertible {
  /// The bytes to send.
  public var etcdBytes: EtcdClient.Bytes { self }
}

extension String: EtcdClient.BytesConvertible {
  /// The bytes to send.
  public var etcdBytes: EtcdClient.Bytes { EtcdClient.Bytes(Data(utf8)) }
}

extension Substring: EtcdClient.BytesConvertible {
  /// The bytes to send.
  public var etcdBytes: EtcdClient.Bytes { EtcdClient.Bytes(Data(utf8)) }
}

extension Data: EtcdClient.BytesConvertible {
  /// The bytes to send.
  public var etcdBytes: EtcdClient.Bytes { EtcdClient.Bytes(self) }
}

extension [UInt8]: EtcdClient.BytesConvertible {
  /// The bytes to send.
  public var etcdBytes: EtcdClient.Bytes { EtcdClient.Bytes(Data(self)) }
}
