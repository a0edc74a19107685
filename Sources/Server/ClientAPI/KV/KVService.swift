import ApusActors
import ApusBase
import ApusCompatibility
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import RaftActor
import StoreActor
import SwiftProtobuf

/// etcd's KV service.
struct KVService {
  let pipeline: RequestPipeline

  func put(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try PutFields(parsing: message)
    let key = UnsafeRawBufferPointer(rebasing: message[request.key])
    call.attribute(.write, to: key)
    if request.prevKv, !pipeline.admission.admits(call, message, weight: AnswerWeight.value) {
      return
    }
    guard pipeline.space.hasSpace(for: Int64(QuotaCost.bytes(request))) || key.definesQuota else {
      return pipeline.space.refuse(call)
    }
    try request.validate()
    let write =
      pipeline.member.quotas.isEmpty && !key.definesQuota
      ? nil : Txn(only: .put(try PutOperation(decoding: Bytes(message))))
    try pipeline.writes.propose(.put, message, for: call, writing: write, takesSpace: true)
  }

  func range(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    if let read = KeyRead(decoding: message), !pipeline.member.isRefusingLearner {
      call.subject = (read.key, .read)
      call.request = .keyRead(isSerializable: read.isSerializable)
      guard pipeline.admission.admits(call, message, weight: AnswerWeight.value) else { return }
      try pipeline.reads.read(
        .key(read.key), read.isSerializable ? .local : .linearizable, for: call)
      return
    }
    let bytes = Bytes(message)
    call.remember(bytes)
    let request = try RangeOperation(decoding: bytes[...])
    call.attribute(.read, to: request.key)
    try RequestValidation.validate(request)
    // With this read, `apusctl snapshot save` makes sure that the member is up to date.
    let isBarrier = request.countOnly && request.key == [0] && request.rangeEnd.isEmpty
    if !request.serializable, !isBarrier, pipeline.member.isRefusingLearner {
      throw EtcdError.learnerUnsupported
    }
    guard pipeline.admission.admits(call, message, weight: AnswerWeight.of(request)) else { return }
    let kind = StoreRead.Kind.range(request, takesPieces: call.rpc.takesPieces)
    try pipeline.reads.read(kind, request.freshness, for: call)
  }

  func deleteRange(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_DeleteRangeRequest(copying: message)
    call.attribute(.write, to: request.key)
    try RequestValidation.validate(request)
    guard pipeline.admission.admits(call, message, weight: AnswerWeight.of(request)) else { return }
    try propose(request, message, for: call)
  }

  private func propose(
    _ request: Etcdserverpb_DeleteRangeRequest, _ message: UnsafeRawBufferPointer, for call: Call,
    hasCaughtUp: Bool = false
  ) throws {
    let caller = try pipeline.callers.caller(of: call)
    if pipeline.member.storeStatus.othersMaySkipPermissions {
      do {
        try pipeline.member.storeStatus.auth.checkDelete(caller, request)
      } catch {
        guard !hasCaughtUp else { throw error }
        // This member may have yet to apply the entry that grants the permission.
        let payload = Bytes(message)
        return pipeline.reads.catchUp(for: call) {
          try payload.withUnsafeBytes { try propose(request, $0, for: call, hasCaughtUp: true) }
        }
      }
    }
    let operation = Txn.Operation.deleteRange(request)
    let isChecked = operation.mayChangeQuotas && !pipeline.member.storeStatus.auth.isAdmin(caller)
    try pipeline.writes.propose(
      .deleteRange, message, for: call, writing: isChecked ? Txn(only: operation) : nil)
  }

  func txn(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let bytes = Bytes(message)
    let request = try pipeline.txnDecoder.decode(bytes)
    call.attribute(to: request)
    let cost = Int64(QuotaCost.bytes(request))
    guard pipeline.space.hasSpace(for: cost) || request.onlySetsQuotas else {
      return pipeline.space.refuse(call)
    }
    try RequestValidation.validate(request, maxOps: pipeline.member.settings.maxTxnOps)
    guard pipeline.admission.admits(call, message, weight: AnswerWeight.of(request)) else { return }
    guard TxnRules.isReadOnly(request) else {
      return try propose(request, message, for: call, takesSpace: cost > 0)
    }
    call.remember(bytes)
    pipeline.writes.withdraw(call)
    let freshness = TxnRules.isSerializable(request) ? Freshness.local : .linearizable
    try pipeline.reads.read(.txn(request), freshness, for: call)
  }

  private func propose(
    _ request: Txn, _ message: UnsafeRawBufferPointer, for call: Call, takesSpace: Bool
  ) throws {
    let caller = try pipeline.callers.caller(of: call)
    try checkRights(request, of: caller)
    guard WrappedTxn.isNeeded(for: request, pipeline.member.storeStatus.rules) else {
      return try pipeline.writes.propose(
        .txn, message, for: call, writing: request, takesSpace: takesSpace,
        operations: request.operationCount)
    }
    func unwrap(_ outcome: StoreReply.Outcome) {
      switch outcome {
      case .message(let response):
        call.attempt { call.reply(try WrappedTxn.answer(in: response)) }
      case .failure(let error): call.fail(error)
      }
    }
    try WrappedTxn(message).request.withUnsafeBytes {
      try pipeline.writes.propose(.txn, $0, for: call, writing: request, then: unwrap)
    }
  }

  /// Members of older releases do not check everything when they apply a transaction. Without a
  /// cluster version, this member may not know yet that the others follow such a release.
  private func checkRights(_ request: Txn, of caller: AuthCaller) throws(EtcdError) {
    guard pipeline.member.storeStatus.auth.isEnabled,
      pipeline.member.storeStatus.rules != .complete
        || pipeline.member.storeStatus.membership.versions.version != .ownVersion
    else { return }
    try pipeline.member.storeStatus.auth.checkTxn(caller, request, nil)
  }

  func compact(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    _ = try Etcdserverpb_CompactionRequest(copying: message)
    try pipeline.writes.propose(.compaction, message, for: call)
  }
}

extension RangeOperation {
  var freshness: Freshness { serializable ? .local : .linearizable }
}

extension Txn {
  /// The operations of the longer branch, nested ones included.
  fileprivate var operationCount: Int { max(Self.count(success), Self.count(failure)) }

  private static func count(_ operations: [Operation]) -> Int {
    operations.reduce(0) { sum, operation in
      if case .txn(let nested) = operation { sum + nested.operationCount } else { sum + 1 }
    }
  }
}
