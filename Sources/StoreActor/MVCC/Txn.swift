public import ApusBase
public import EtcdAPI
import FoundationEssentials

/// A transaction as it is checked and applied: an etcdserverpb.TxnRequest in the store's own types.
public struct Txn: Equatable, Sendable {
  public var compares: [Comparison] = []
  public var success: [Operation] = []
  public var failure: [Operation] = []

  /// The large cases are boxed, because every pass over a transaction copies its operations.
  public enum Operation: Equatable, Sendable {
    indirect case range(RangeOperation)
    case put(PutOperation)
    indirect case deleteRange(Etcdserverpb_DeleteRangeRequest)
    case txn(Txn)
    /// An operation without a request.
    case empty
  }

  /// Like a ``PutOperation``, it leaves its keys and its value in the request.
  public struct Comparison: Sendable {
    struct Fields {
      var key = 0..<0
      var rangeEnd = 0..<0
      /// What the stored version, revision or lease is compared with; 0 if the request holds another
      /// kind of content than its target.
      var number: Int64 = 0
      /// The same for values.
      var value = 0..<0
      var result = Etcdserverpb_Compare.CompareResult.equal
      var target = Etcdserverpb_Compare.CompareTarget.version
    }

    let bytes: Bytes
    let fields: Fields

    public var key: Bytes { Bytes(bytes[fields.key]) }
    public var rangeEnd: Bytes { Bytes(bytes[fields.rangeEnd]) }
    public var range: KeyRange { KeyRange(key: key, rangeEnd: rangeEnd) }
    var value: Bytes { Bytes(bytes[fields.value]) }
    var number: Int64 { fields.number }
    var result: Etcdserverpb_Compare.CompareResult { fields.result }
    var target: Etcdserverpb_Compare.CompareTarget { fields.target }
  }
}

extension Txn.Comparison: Equatable {
  public static func == (left: Self, right: Self) -> Bool {
    (left.range, left.result, left.target, left.number, left.value)
      == (right.range, right.result, right.target, right.number, right.value)
  }
}

extension Txn {
  public init(_ request: Etcdserverpb_TxnRequest) {
    compares = request.compare.map(Comparison.init)
    success = request.success.map(Operation.init)
    failure = request.failure.map(Operation.init)
  }
}

extension Txn.Operation {
  init(_ operation: Etcdserverpb_RequestOp) {
    switch operation.request {
    case .requestRange(let range): self = .range(RangeOperation(range))
    case .requestPut(let put): self = .put(PutOperation(put))
    case .requestDeleteRange(let delete): self = .deleteRange(delete)
    case .requestTxn(let nested): self = .txn(Txn(nested))
    case nil: self = .empty
    }
  }
}

extension Txn.Comparison {
  init(_ compare: Etcdserverpb_Compare) {
    var (bytes, fields) = (Bytes(), Fields(result: compare.result, target: compare.target))
    fields.key = bytes.place(compare.key)
    fields.rangeEnd = bytes.place(compare.rangeEnd)
    switch compare.target {
    case .version: fields.number = compare.version
    case .create: fields.number = compare.createRevision
    case .mod: fields.number = compare.modRevision
    case .lease: fields.number = compare.lease
    case .value: fields.value = bytes.place(compare.value)
    case .UNRECOGNIZED: break
    }
    self.init(bytes: bytes, fields: fields)
  }
}

extension PutOperation {
  public init(_ request: Etcdserverpb_PutRequest) {
    var (bytes, fields) = (Bytes(), PutFields())
    fields.key = bytes.place(request.key)
    fields.value = bytes.place(request.value)
    fields.lease = request.lease
    fields.prevKv = request.prevKv
    fields.ignoreValue = request.ignoreValue
    fields.ignoreLease = request.ignoreLease
    self.init(bytes: bytes, fields: fields)
  }
}

extension Bytes {
  /// Appends `data`, and returns where it lies.
  fileprivate mutating func place(_ data: Data) -> Range<Int> {
    data.withUnsafeBytes { append(contentsOf: $0) }
    return count - data.count..<count
  }
}

extension Txn {
  /// Whether it or a nested transaction has such a comparison.
  public func hasComparison(where isMeant: (KeyRange, _ ofValue: Bool) -> Bool) -> Bool {
    compares.contains { isMeant($0.range, $0.target == .value) }
      || (success + failure).contains { operation in
        guard case .txn(let nested) = operation else { return false }
        return nested.hasComparison(where: isMeant)
      }
  }
}
