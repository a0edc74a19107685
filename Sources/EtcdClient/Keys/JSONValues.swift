// Codable values, stored as JSON.

import FoundationEssentials

extension EtcdClient.Bytes {
  /// Encodes a value as JSON. Object keys are sorted, so equal dictionaries give equal bytes.
  ///
  /// - Throws: Code ``EtcdClientError/Code/invalidArgument`` if the value cannot be encoded.
  public init(json value: some Encodable) throws(EtcdClientError) {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    do {
      self.init(try encoder.encode(value))
    } catch {
      throw EtcdClientError(.invalidArgument, "the value cannot be encoded as JSON: \(error)")
    }
  }

  /// Decodes the bytes as JSON.
  ///
  /// - Throws: Code ``EtcdClientError/Code/invalidArgument`` if they are not JSON of this type.
  public func decoded<Value: Decodable>(as type: Value.Type) throws(EtcdClientError) -> Value {
    try decoded(as: type, subject: "the value")
  }

  fileprivate func decoded<Value: Decodable>(
    as type: Value.Type, subject: @autoclosure () -> String
  ) throws(EtcdClientError) -> Value {
    do {
      return try JSONDecoder().decode(type, from: data)
    } catch {
      throw EtcdClientError(.invalidArgument, "\(subject()) is not JSON of type \(type): \(error)")
    }
  }
}

extension EtcdClient {
  /// Stores a value as JSON.
  ///
  /// ```swift
  /// try await client.put("limits/web", json: Limits(connections: 100))
  /// let limits = try await client.get("limits/web", as: Limits.self)
  /// ```
  ///
  /// In transactions and watches, use ``Bytes/init(json:)`` and ``Bytes/decoded(as:)``.
  @discardableResult
  public func put(
    _ key: some BytesConvertible, json value: some Encodable, lease: Lease? = nil,
    returnsPrevious: Bool = false
  ) async throws(EtcdClientError) -> PutResult {
    try await put(key, try Bytes(json: value), lease: lease, returnsPrevious: returnsPrevious)
  }

  /// Reads one key and decodes its value as JSON.
  ///
  /// - Returns: Nil if the key does not exist.
  /// - Throws: Code ``EtcdClientError/Code/invalidArgument`` if the value is not JSON of this type.
  public func get<Value: Decodable>(
    _ key: some BytesConvertible, as type: Value.Type, at revision: Int64? = nil,
    consistency: Consistency = .linearizable
  ) async throws(EtcdClientError) -> Value? {
    guard let entry = try await get(key, at: revision, consistency: consistency) else { return nil }
    return try entry.value.decoded(as: type, subject: "the value of \(entry.key)")
  }
}
