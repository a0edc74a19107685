// Which keys a call is about.

import FoundationEssentials

extension EtcdClient {
  /// A range of keys: `.prefix("services/")`, `.range("a"..<"k")`, `.from("k")` or `.all`.
  public struct Keys: Hashable, Sendable {
    /// As requests have it: the first key, and the first behind the last. An empty end means the
    /// first key alone, and a zero byte that there is none.
    let first: Data
    let end: Data

    init(first: Data, end: Data) {
      self.first = first
      self.end = end
    }

    /// A single key.
    public static func key(_ key: some BytesConvertible) -> Keys {
      Keys(first: key.etcdBytes.data, end: Data())
    }

    /// All keys that begin with `prefix`.
    public static func prefix(_ prefix: some BytesConvertible) -> Keys {
      let prefix = prefix.etcdBytes.data
      return prefix.isEmpty ? .all : Keys(first: prefix, end: KeyRange.end(ofPrefix: prefix))
    }

    /// All keys from the lower bound up to, but not including, the upper bound.
    public static func range(_ range: Range<Bytes>) -> Keys {
      Keys(first: start(range.lowerBound.data), end: range.upperBound.data)
    }

    /// All keys greater than or equal to `key`.
    public static func from(_ key: some BytesConvertible) -> Keys {
      Keys(first: start(key.etcdBytes.data), end: KeyRange.zero)
    }

    /// Every key in the store, or in the client's namespace.
    public static let all = Keys(first: KeyRange.zero, end: KeyRange.zero)

    /// Requests must name a key: the lowest that there can be stands for none.
    private static func start(_ key: Data) -> Data { key.isEmpty ? KeyRange.zero : key }
  }
}

extension EtcdClient.Keys: CustomStringConvertible {
  /// A readable form: `a`, `a*`, `a..<b`, `a...` or `all keys`.
  public var description: String {
    let first = EtcdClient.Bytes(first)
    if self == .all { return "all keys" }
    if end.isEmpty { return "\(first)" }
    if end == KeyRange.zero { return "\(first)..." }
    if end == KeyRange.end(ofPrefix: first.data) { return "\(first)*" }
    return "\(first)..<\(EtcdClient.Bytes(end))"
  }
}
