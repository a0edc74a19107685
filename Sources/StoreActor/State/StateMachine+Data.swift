import ApusBase
import ApusCompatibility
import ApusStorage
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf

extension StateMachine {
  typealias Response = AppliedReply.Response

  /// In a transaction that writes, a range over more keys than this is read after the transaction
  /// has been applied.
  private static var keysReadAtOnceMax: Int { 1000 }

  /// Applies a request on keys or leases. The checks run in etcd's order: alarms, permissions, then
  /// the request itself. A request that exceeds this member's own quota is applied anyway, because
  /// members must not diverge.
  mutating func applyData(
    _ kind: InternalRequestEnvelope.Kind, _ data: Bytes, at payload: Range<Int>,
    _ caller: AuthCaller,
    isOwn: Bool, hasSpace: (Int64) -> Bool, output: inout ApplyOutput
  ) throws -> Response {
    let damagedReads = kv.store.damagedReads
    let response = try run(
      kind, data, at: payload, caller, isOwn: isOwn, hasSpace: hasSpace, output: &output)
    // The request has had the same effect as on every member. Only its response is lost.
    guard kv.store.damagedReads == damagedReads else { throw KVError.damagedValue }
    return response
  }

  @inline(__always)
  private mutating func run(
    _ kind: InternalRequestEnvelope.Kind, _ data: Bytes, at payload: Range<Int>,
    _ caller: AuthCaller,
    isOwn: Bool, hasSpace: (Int64) -> Bool, output: inout ApplyOutput
  ) throws -> Response {
    if kind == .put {
      return try applyPut(
        try PutOperation(decoding: data, at: payload), caller, isOwn: isOwn, hasSpace: hasSpace,
        output: &output)
    }
    var body: Bytes { Bytes(data[payload]) }
    switch kind {
    case .deleteRange:
      counts.deletes += 1
      let request = try Etcdserverpb_DeleteRangeRequest(serializedBytes: body)
      if auth.isEnabled { try auth.checkDelete(caller, request) }
      if request.prevKv {
        return try applyReturningPrevious(.deleteRange(request), isOwn: isOwn, output: &output)
      }
      let result = kv.deleteRange(request, effects: &output.effects)
      bindLeases(&output)
      return .message(responseEncoder.encode(result))
    case .txn:
      let request = try txnDecoder.decode(data, at: payload)
      let cost = QuotaCost.bytes(request, countsNested: rules.countsNestedPuts)
      return try spending(Int64(cost), hasSpace, &output) { machine, output in
        if machine.auth.isEnabled { try machine.checkPermissions(of: caller, for: request) }
        let path = machine.kv.decide(request)
        let result = try machine.applyTxn(path, isOwn: isOwn, output: &output)
        machine.counts.count(path)
        return .txn(result)
      }
    case .range:
      // Apus never proposes one; old members may. It has no effect, only an answer.
      let request = try RangeOperation(decoding: data[payload])
      try auth.checkRange(caller, request)
      return .message(responseEncoder.encode(try kv.range(request)))
    case .compaction: return .message(try applyCompaction(body, isOwn: isOwn, output: &output))
    case .leaseGrant:
      let request = try Etcdserverpb_LeaseGrantRequest(serializedBytes: body)
      return try spending(Int64(QuotaCost.leaseGrantBytes), hasSpace, &output) { machine, output in
        .message(try machine.applyGrant(request, caller, output: &output))
      }
    case .leaseRevoke:
      counts.revokes += 1
      return .message(try applyRevoke(body, caller, output: &output))
    default: preconditionFailure("\(kind) is no data request")
    }
  }

  /// Every release permits what the newest permits, so an ordinary transaction is checked once.
  private mutating func checkPermissions(of caller: AuthCaller, for txn: Txn) throws(EtcdError) {
    do { try auth.checkTxn(caller, txn, lessor) } catch {
      noteDispute(.transactionPermissions) { [auth, lessor] in
        try auth.checkTxn(caller, txn, lessor, rules: $0)
      }
      try auth.checkTxn(caller, txn, lessor, rules: rules)
    }
  }

  private mutating func applyPut(
    _ put: PutOperation, _ caller: AuthCaller, isOwn: Bool, hasSpace: (Int64) -> Bool,
    output: inout ApplyOutput
  ) throws -> Response {
    counts.count(put.fields)
    return try spending(Int64(QuotaCost.bytes(put.fields)), hasSpace, &output) { machine, output in
      if machine.auth.isEnabled {
        try machine.auth.checkPut(
          caller, key: put.key, lease: put.lease, prevKv: put.prevKv, machine.lessor,
          rules: machine.rules)
      }
      if put.prevKv {
        return try machine.applyReturningPrevious(.put(put), isOwn: isOwn, output: &output)
      }
      let result = try machine.kv.put(
        put, leaseExists: { machine.lessor.contains($0) }, effects: &output.effects)
      machine.bindLeases(&output)
      return .put(result)
    }
  }

  /// Applies a write with `prev_kv` as a transaction, which can read large values later.
  private mutating func applyReturningPrevious(
    _ write: Txn.Operation, isOwn: Bool, output: inout ApplyOutput
  ) throws -> Response {
    let path = TxnPath(succeeded: true, branch: [write])
    let result = try applyTxn(path, isOwn: isOwn, output: &output)
    output.deferred?.isSingleWrite = true
    let isDue = isOwn && output.deferred == nil
    return .message(isDue ? responseEncoder.encode(singleWriteOf: result) : [])
  }

  /// - Returns: the result, which is incomplete if the reply is deferred or not this member's.
  private mutating func applyTxn(_ path: TxnPath, isOwn: Bool, output: inout ApplyOutput) throws
    -> TxnResult
  {
    var reader = TxnReader(isOwn ? .later(keys: Self.keysReadAtOnceMax) : .skipped)
    let result = try kv.txn(
      path, reader: &reader, leaseExists: { lessor.contains($0) }, effects: &output.effects)
    bindLeases(&output)
    if !reader.cursors.isEmpty {
      output.deferred = DeferredReply(txn: DeferredTxn(result, reader), encoder: responseEncoder)
    }
    return result
  }

  /// Runs a request that uses space. Under the NOSPACE alarm, every member refuses it. If only this
  /// member's quota is exceeded, the request is applied, but reported as `noSpace`, unless it has
  /// stored nothing but quotas of prefixes.
  private mutating func spending(
    _ cost: Int64, _ hasSpace: (Int64) -> Bool, _ output: inout ApplyOutput,
    _ body: (inout Self, inout ApplyOutput) throws -> Response
  ) throws -> Response {
    guard cost > 0 else { return try body(&self, &output) }
    guard !isInForce(.nospace) else { throw EtcdError.noSpace }
    let fits = hasSpace(cost)
    let response = try body(&self, &output)
    guard fits || output.writes.isEmpty && output.effects.changes.allSatisfy(\.key.definesQuota)
    else {
      output.exceedsQuota = true
      throw EtcdError.noSpace
    }
    return response
  }

  private mutating func bindLeases(_ output: inout ApplyOutput) {
    for effect in output.effects.leases {
      switch effect {
      case .attach(let lease, let key):
        output.changedLeases.append(lease)
        do {
          try lessor.attach(key, to: lease)
        } catch {
          preconditionFailure("the lease was checked to exist: \(error)")
        }
      case .detach(let key): lessor.detach(key)
      }
    }
  }

  private mutating func applyCompaction(
    _ body: Bytes, isOwn: Bool, output: inout ApplyOutput
  ) throws -> Bytes {
    let request = try Etcdserverpb_CompactionRequest(serializedBytes: body)
    let limit = kv.compactRevision
    let waits = request.physical && isOwn
    do throws(KVError) {
      try kv.compact(at: request.revision)
    } catch {
      output.waitsForCompaction = waits && error == .compacted
      throw error
    }
    output.waitsForCompaction = waits
    output.compacted = AcceptedCompaction(
      revision: request.revision,
      completedBefore: kv.finishedCompactRevision == limit ? limit : nil)
    output.writes.append(
      TableWrite(
        bucket: .meta, key: BackendKey.scheduledCompactRevision,
        value: RevisionKey.bytes(Revision(main: request.revision))))
    return try Etcdserverpb_CompactionResponse.with { $0.header = header() }.serializedBytes()
  }

  private mutating func applyGrant(
    _ request: Etcdserverpb_LeaseGrantRequest, _ caller: AuthCaller, output: inout ApplyOutput
  ) throws -> Bytes {
    let owner = auth.isEnabled ? caller.name.bytes : []
    let record = try lessor.grant(
      request.id, ttl: request.ttl, owner: owner, at: applied, now: clock)
    counts.grantedTTLs.append(record.ttl)
    store(.put(record), output: &output)
    return try Etcdserverpb_LeaseGrantResponse.with {
      $0.header = header()
      $0.id = record.id
      $0.ttl = record.ttl
    }.serializedBytes()
  }

  private mutating func applyRevoke(
    _ body: Bytes, _ caller: AuthCaller, output: inout ApplyOutput
  ) throws -> Bytes {
    let request = try Etcdserverpb_LeaseRevokeRequest(serializedBytes: body)
    if auth.isEnabled, caller.revision < auth.revision {
      noteDispute(.outdatedLogin) { [auth, lessor] in
        try auth.checkLease(caller, .write, request.id, lessor, rules: $0)
      }
    }
    try auth.checkLease(caller, .write, request.id, lessor, rules: rules)
    let revocation = try lessor.revoke(request.id)
    kv.revokeKeys(revocation.keys, effects: &output.effects)
    store(revocation.effect, output: &output)
    output.revokedLease = request.id
    return try Etcdserverpb_LeaseRevokeResponse.with { $0.header = header() }.serializedBytes()
  }

  mutating func applyCheckpoint(_ body: Bytes, output: inout ApplyOutput) throws -> Bytes {
    let request = try Etcdserverpb_LeaseCheckpointRequest(serializedBytes: body)
    try request.unknownFields.data.withUnsafeBytes { fields in
      var reader = ProtobufReader(fields)
      guard let first = try reader.next(), first.number == LeaseKeeper.handoverIndexField else {
        return
      }
      let index = try first.uint64()
      while let field = try reader.next(), field.number == LeaseKeeper.handoverField {
        let left = try Etcdserverpb_LeaseCheckpoint(serializedBytes: try field.bytes())
        lessor.noteForSuccessor(left.id, remainingTTL: left.remainingTtl, takenAt: index)
      }
    }
    for checkpoint in request.checkpoints {
      if let effect = lessor.checkpoint(checkpoint.id, remainingTTL: checkpoint.remainingTtl) {
        store(effect, output: &output)
        if checkpoint.remainingTtl <= 0 { output.clearedCheckpoints.append(checkpoint.id) }
      }
    }
    return try Etcdserverpb_LeaseCheckpointResponse.with { $0.header = header() }.serializedBytes()
  }

  private func store(_ effect: LeaseEffect, output: inout ApplyOutput) {
    switch effect {
    case .put(let record):
      output.changedLeases.append(record.id)
      output.writes.append(
        TableWrite(bucket: .lease, key: Self.leaseKey(record.id), value: record.encoded))
    case .delete(let id):
      output.changedLeases.append(id)
      output.writes.append(TableWrite(bucket: .lease, key: Self.leaseKey(id), value: nil))
    }
  }

  private static func leaseKey(_ id: LeaseID) -> Bytes { UInt64(bitPattern: id).bigEndianBytes }

  mutating func applyAlarm(_ body: Bytes, output: inout ApplyOutput) throws -> Bytes {
    let request = try Etcdserverpb_AlarmRequest(serializedBytes: body)
    let alarm = AlarmSet.Alarm(member: request.memberID, kind: request.alarm)
    var listed: [AlarmSet.Alarm] = []
    switch request.action {
    case .get: listed = alarms.list(request.alarm)
    case .activate where request.alarm != .none:
      listed = [alarm]
      if alarms.raise(alarm) {
        output.alarmsChanged = true
        output.writes.append(TableWrite(bucket: .alarm, key: alarm.encoded, value: []))
      }
    case .deactivate where request.alarm != .none:
      if alarms.clear(alarm) {
        listed = [alarm]
        output.alarmsChanged = true
        output.writes.append(TableWrite(bucket: .alarm, key: alarm.encoded, value: nil))
      }
    default: break
    }
    return try Etcdserverpb_AlarmResponse.with {
      $0.header = header()
      $0.alarms = listed.map { alarm in
        .with {
          $0.memberID = alarm.member
          $0.alarm = alarm.kind
        }
      }
    }.serializedBytes()
  }
}
