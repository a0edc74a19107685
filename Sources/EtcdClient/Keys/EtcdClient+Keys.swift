// Reading and writing keys.

import EtcdAPI

extension EtcdClient {
  /// The consistency level of a read.
  public enum Consistency: Sendable {
    /// The read sees every write that was acknowledged before it. It needs a quorum.
    case linearizable
    /// One member answers from its local data. This is faster and works without a quorum, but the
    /// data may be stale.
    case serializable
  }

  /// The sort order of a range read.
  public enum Order: Sendable, Equatable {
    /// Lowest value first.
    case ascending(Field)
    /// Highest value first.
    case descending(Field)

    /// The field to sort by.
    public enum Field: Sendable {
      /// The key itself.
      case key
      /// The number of writes since the key was created.
      case version
      /// The revision that created the key.
      case createRevision
      /// The revision that last changed the key.
      case modRevision
      /// The key's value.
      case value
    }
  }

  /// Reads one key.
  ///
  /// - Parameter revision: The revision to read at; nil for the latest.
  /// - Returns: Nil if the key does not exist.
  public func get(
    _ key: some BytesConvertible, at revision: Int64? = nil,
    consistency: Consistency = .linearizable
  ) async throws(EtcdClientError) -> KeyValue? {
    var request = Etcdserverpb_RangeRequest(.key(key))
    request.revision = revision ?? 0
    request.serializable = consistency == .serializable
    return try await range(request).kvs.first.map { KeyValue($0) }
  }

  /// Reads a range of keys at one revision.
  ///
  /// - Parameters:
  ///   - limit: The maximum number of keys, applied after sorting.
  ///   - revision: The revision to read at; nil for the latest.
  ///   - includesValues: Pass false to read only the keys and their metadata.
  public func get(
    _ keys: Keys, limit: Int? = nil, order: Order = .ascending(.key), at revision: Int64? = nil,
    includesValues: Bool = true, consistency: Consistency = .linearizable
  ) async throws(EtcdClientError) -> KeyValues {
    var request = Etcdserverpb_RangeRequest(keys)
    request.limit = Int64(limit ?? 0)
    request.revision = revision ?? 0
    request.keysOnly = !includesValues
    request.serializable = consistency == .serializable
    request.sort(order)
    return KeyValues(try await range(request), at: request.revision)
  }

  /// Counts keys without reading them.
  public func count(
    _ keys: Keys, consistency: Consistency = .linearizable
  ) async throws(EtcdClientError) -> Int {
    var request = Etcdserverpb_RangeRequest(keys)
    request.countOnly = true
    request.serializable = consistency == .serializable
    return Int(try await range(request).count)
  }

  /// Stores a value.
  ///
  /// - Parameters:
  ///   - lease: The lease to attach the key to; nil keeps the key until it is deleted.
  ///   - returnsPrevious: Whether the result includes the previous key-value pair.
  @discardableResult
  public func put(
    _ key: some BytesConvertible, _ value: some BytesConvertible, lease: Lease? = nil,
    returnsPrevious: Bool = false
  ) async throws(EtcdClientError) -> PutResult {
    var request = Etcdserverpb_PutRequest(key, value, lease)
    request.prevKv = returnsPrevious
    return PutResult(try await put(request))
  }

  /// Deletes a key.
  @discardableResult
  public func delete(
    _ key: some BytesConvertible, returnsPrevious: Bool = false
  ) async throws(EtcdClientError) -> DeleteResult {
    try await delete(.key(key), returnsPrevious: returnsPrevious)
  }

  /// Deletes a range of keys atomically.
  @discardableResult
  public func delete(
    _ keys: Keys, returnsPrevious: Bool = false
  ) async throws(EtcdClientError) -> DeleteResult {
    var request = Etcdserverpb_DeleteRangeRequest(keys)
    request.prevKv = returnsPrevious
    return DeleteResult(try await deleteRange(request))
  }

  /// Commits a transaction: checks its conditions and applies one of its branches, atomically.
  ///
  /// ```swift
  /// let result = try await client.commit(
  ///   .if(.value(of: "accounts/alice", .equal, "100"))
  ///     .then(.put("accounts/alice", "90"), .put("accounts/bob", "10"))
  ///     .else(.get("accounts/alice")))
  /// ```
  @discardableResult
  public func commit(
    _ transaction: Transaction
  ) async throws(EtcdClientError) -> TransactionResult {
    TransactionResult(try await txn(transaction.request))
  }
}

// MARK: Requests

extension Etcdserverpb_RangeRequest {
  init(_ keys: EtcdClient.Keys) {
    self.init()
    key = keys.first
    rangeEnd = keys.end
  }

  fileprivate mutating func sort(_ order: EtcdClient.Order) {
    // The store's own order: members need not sort.
    guard order != .ascending(.key) else { return }
    let field: EtcdClient.Order.Field
    switch order {
    case .ascending(let chosen): (sortOrder, field) = (.ascend, chosen)
    case .descending(let chosen): (sortOrder, field) = (.descend, chosen)
    }
    sortTarget =
      switch field {
      case .key: .key
      case .version: .version
      case .createRevision: .create
      case .modRevision: .mod
      case .value: .value
      }
  }
}

extension Etcdserverpb_PutRequest {
  init(
    _ key: some EtcdClient.BytesConvertible, _ value: some EtcdClient.BytesConvertible,
    _ lease: EtcdClient.Lease?
  ) {
    self.init()
    self.key = key.etcdBytes.data
    self.value = value.etcdBytes.data
    self.lease = lease?.id ?? 0
  }
}

extension Etcdserverpb_DeleteRangeRequest {
  init(_ keys: EtcdClient.Keys) {
    self.init()
    key = keys.first
    rangeEnd = keys.end
  }
}
