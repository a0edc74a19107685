public import ApusBase
public import EtcdAPI
import FoundationEssentials

/// A transaction as it is checked and applied: an etcdserverpb.TxnRequest in the store's own types.
public struct Txn: Equatable, Sendable {
  public var compares: [Comparison] = []
  public var success: [Operation] = []
  public var failure: [Operation] = []

  public enum Operation: Equatable, Sendable {
    case range(RangeOperation)
    case put(PutOperation)
    case deleteRange(Etcdserverpb_DeleteRangeRequest)
    case txn(Txn)
    /// An operation without a request.
    case empty
  }

  public struct Comparison: Equatable, Sendable {
    public var key: Bytes = []
    public var rangeEnd: Bytes = []
    public var result = Etcdserverpb_Compare.CompareResult.equal
    public var target = Etcdserverpb_Compare.CompareTarget.version
    /// What the stored version, revision or lease is compared with; 0 if the request holds another
    /// kind of content than its target.
    public var number: Int64 = 0
    /// The same for values. Shares the memory of the request.
    public var value: ArraySlice<UInt8> = []

    public var range: KeyRange { KeyRange(key: key, rangeEnd: rangeEnd) }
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
    key = Bytes(compare.key)
    rangeEnd = Bytes(compare.rangeEnd)
    result = compare.result
    target = compare.target
    switch target {
    case .version: number = compare.version
    case .create: number = compare.createRevision
    case .mod: number = compare.modRevision
    case .lease: number = compare.lease
    case .value: value = Bytes(compare.value)[...]
    case .UNRECOGNIZED: break
    }
  }
}

extension PutOperation {
  public init(_ request: Etcdserverpb_PutRequest) {
    key = Bytes(request.key)
    value = Bytes(request.value)[...]
    lease = request.lease
    prevKv = request.prevKv
    ignoreValue = request.ignoreValue
    ignoreLease = request.ignoreLease
  }
}
