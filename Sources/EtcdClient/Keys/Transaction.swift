// Several operations in one step.

import EtcdAPI
import FoundationEssentials

extension EtcdClient {
  /// Conditions and operations that are evaluated and applied atomically.
  ///
  /// Start with `.if(...)`, or with `.then(...)` if there is no condition, and pass the result to
  /// ``EtcdClient/commit(_:)``. A branch must not write the same key twice.
  public struct Transaction: Sendable {
    var request = Etcdserverpb_TxnRequest()

    /// Starts a transaction. If all conditions are true, its `then` operations are applied;
    /// otherwise its `else` operations are.
    public static func `if`(_ conditions: Condition...) -> Transaction { .if(conditions) }

    /// Starts a transaction from an array of conditions.
    public static func `if`(_ conditions: [Condition]) -> Transaction {
      var transaction = Transaction()
      transaction.request.compare = conditions.map(\.message)
      return transaction
    }

    /// Starts a transaction without conditions.
    public static func then(_ operations: Operation...) -> Transaction { .then(operations) }

    /// Starts a transaction without conditions from an array of operations.
    public static func then(_ operations: [Operation]) -> Transaction {
      Transaction().then(operations)
    }

    /// Adds operations that are applied if all conditions are true.
    public func then(_ operations: Operation...) -> Transaction { then(operations) }

    /// Adds an array of operations that are applied if all conditions are true.
    public func then(_ operations: [Operation]) -> Transaction {
      var transaction = self
      transaction.request.success += operations.map(\.message)
      return transaction
    }

    /// Adds operations that are applied if a condition is false.
    public func `else`(_ operations: Operation...) -> Transaction { self.else(operations) }

    /// Adds an array of operations that are applied if a condition is false.
    public func `else`(_ operations: [Operation]) -> Transaction {
      var transaction = self
      transaction.request.failure += operations.map(\.message)
      return transaction
    }
  }

  /// One operation of a transaction.
  public struct Operation: Sendable {
    let message: Etcdserverpb_RequestOp

    private init(_ request: Etcdserverpb_RequestOp.OneOf_Request) {
      var message = Etcdserverpb_RequestOp()
      message.request = request
      self.message = message
    }

    /// Stores a value. Without a lease, the key stays until it is deleted.
    public static func put(
      _ key: some BytesConvertible, _ value: some BytesConvertible, lease: Lease? = nil
    ) -> Operation {
      Operation(.requestPut(Etcdserverpb_PutRequest(key, value, lease)))
    }

    /// Reads one key.
    public static func get(_ key: some BytesConvertible) -> Operation { get(.key(key)) }

    /// Reads a range of keys.
    public static func get(_ keys: Keys) -> Operation {
      Operation(.requestRange(Etcdserverpb_RangeRequest(keys)))
    }

    /// Deletes one key.
    public static func delete(_ key: some BytesConvertible) -> Operation { delete(.key(key)) }

    /// Deletes a range of keys.
    public static func delete(_ keys: Keys) -> Operation {
      Operation(.requestDeleteRange(Etcdserverpb_DeleteRangeRequest(keys)))
    }

    /// A nested transaction with its own conditions.
    public static func commit(_ transaction: Transaction) -> Operation {
      Operation(.requestTxn(transaction.request))
    }
  }

  /// A condition on a key.
  public struct Condition: Sendable {
    /// The comparison between a key's field and the given value.
    public enum Relation: Sendable {
      /// The field equals the value.
      case equal
      /// The field differs from the value.
      case notEqual
      /// The field is less than the value.
      case less
      /// The field is greater than the value.
      case greater
    }

    let message: Etcdserverpb_Compare

    private init(
      _ key: Bytes, _ relation: Relation, _ union: Etcdserverpb_Compare.OneOf_TargetUnion
    ) {
      var message = Etcdserverpb_Compare()
      message.key = key.data
      message.result =
        switch relation {
        case .equal: .equal
        case .notEqual: .notEqual
        case .less: .less
        case .greater: .greater
        }
      message.target =
        switch union {
        case .version: .version
        case .createRevision: .create
        case .modRevision: .mod
        case .value: .value
        case .lease: .lease
        }
      message.targetUnion = union
      self.message = message
    }

    /// The key exists.
    public static func exists(_ key: some BytesConvertible) -> Condition {
      Condition(key.etcdBytes, .greater, .createRevision(0))
    }

    /// The key does not exist.
    public static func isMissing(_ key: some BytesConvertible) -> Condition {
      Condition(key.etcdBytes, .equal, .createRevision(0))
    }

    /// The key has not changed since `entry` was read.
    public static func isUnchanged(_ entry: KeyValue) -> Condition {
      modRevision(of: entry.key, .equal, entry.modRevision)
    }

    /// Compares the key's value. The condition is false if the key does not exist.
    public static func value(
      of key: some BytesConvertible, _ relation: Relation, _ value: some BytesConvertible
    ) -> Condition {
      Condition(key.etcdBytes, relation, .value(value.etcdBytes.data))
    }

    /// Compares the key's version, which is 0 if the key does not exist.
    public static func version(
      of key: some BytesConvertible, _ relation: Relation, _ version: Int64
    ) -> Condition {
      Condition(key.etcdBytes, relation, .version(version))
    }

    /// Compares the revision that created the key, which is 0 if the key does not exist.
    public static func createRevision(
      of key: some BytesConvertible, _ relation: Relation, _ revision: Int64
    ) -> Condition {
      Condition(key.etcdBytes, relation, .createRevision(revision))
    }

    /// Compares the revision that last changed the key, which is 0 if the key does not exist.
    public static func modRevision(
      of key: some BytesConvertible, _ relation: Relation, _ revision: Int64
    ) -> Condition {
      Condition(key.etcdBytes, relation, .modRevision(revision))
    }
  }

  /// The result of a transaction.
  public struct TransactionResult: Sendable {
    /// Whether all conditions were true.
    public let succeeded: Bool
    /// The revision after the transaction.
    public let revision: Int64
    /// The results of the applied operations, in order.
    public let responses: [Response]

    /// The result of one operation.
    public enum Response: Sendable {
      /// The result of a put.
      case put(PutResult)
      /// The result of a read.
      case get(KeyValues)
      /// The result of a deletion.
      case delete(DeleteResult)
      /// The result of a nested transaction.
      case commit(TransactionResult)
    }

    /// The key-value pairs that the transaction's reads returned, in order.
    public var entries: [KeyValue] {
      responses.flatMap { response -> [KeyValue] in
        if case .get(let entries) = response { Array(entries) } else { [] }
      }
    }

    init(_ message: Etcdserverpb_TxnResponse) {
      succeeded = message.succeeded
      revision = message.header.revision
      responses = message.responses.map { Response($0) }
    }
  }
}

extension EtcdClient.TransactionResult.Response {
  init(_ message: Etcdserverpb_ResponseOp) {
    switch message.response {
    case .responsePut(let response): self = .put(.init(response))
    case .responseDeleteRange(let response): self = .delete(.init(response))
    case .responseTxn(let response): self = .commit(.init(response))
    // Every operation has an answer of its kind.
    case .responseRange, nil: self = .get(.init(message.responseRange))
    }
  }
}
