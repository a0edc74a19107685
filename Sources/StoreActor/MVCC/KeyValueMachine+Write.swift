public import ApusBase
import ApusStorage
public import EtcdAPI
import FoundationEssentials

extension KeyValueMachine {
  /// Applies a put.
  ///
  /// - Throws: `leaseNotFound`, then `keyNotFound` (ignore flags on an absent key).
  public mutating func put(
    _ put: PutOperation, leaseExists: (LeaseID) -> Bool, effects: inout ApplyEffects
  ) throws(KVError) -> PutResult {
    if put.lease != 0 && !leaseExists(put.lease) { throw .leaseNotFound }
    if put.ignoreValue || put.ignoreLease {
      guard index.state(of: put.key) != nil else { throw .keyNotFound }
    }
    var step = WriteStep(after: currentRevision)
    let result = applyPut(put, readsPrevious: put.prevKv, step: &step, effects: &effects)
    currentRevision = step.main
    return result
  }

  /// Applies a delete. Deleting nothing succeeds and leaves the revision as it is.
  public mutating func deleteRange(
    _ request: Etcdserverpb_DeleteRangeRequest, effects: inout ApplyEffects
  ) -> DeleteRangeResult {
    var step = WriteStep(after: currentRevision)
    let result = applyDelete(request, step: &step, effects: &effects)
    currentRevision = step.visible
    return result
  }

  /// Deletes the keys of a revoked or expired lease in one revision.
  ///
  /// - Parameter keys: in byte order (precondition); absent ones are passed over.
  /// - Returns: the current revision afterwards; unchanged if no key existed.
  @discardableResult
  public mutating func revokeKeys(_ keys: [Bytes], effects: inout ApplyEffects) -> Int64 {
    precondition(
      zip(keys, keys.dropFirst()).allSatisfy { $0.precedes($1) }, "keys must be in byte order")
    var step = WriteStep(after: currentRevision)
    for key in keys {
      let location = index.find(key)
      guard index.state(at: location) != nil else { continue }
      bury(key, at: location, step: &step, effects: &effects)
    }
    currentRevision = step.visible
    return currentRevision
  }

  // MARK: - Steps

  /// Writes one key. An ignore flag whose key has been deleted earlier in the same transaction (which
  /// validation misses for deletes without upper bound) acts as if the old value were empty.
  mutating func applyPut(
    _ put: PutOperation, readsPrevious: Bool, step: inout WriteStep, effects: inout ApplyEffects
  ) -> PutResult {
    let key = put.key
    let hint = nextKey.take()
    let location = index.find(put.fields.key, of: put.bytes, near: hint)
    var old: Bytes?
    var oldLease: LeaseID = 0
    let before = index.state(at: location)
    if let state = before, state.isLeased || readsPrevious || put.ignoreValue {
      let record =
        put.ignoreValue
        ? store.record(at: state.revision)
        : readsPrevious ? store.copy(at: state.revision) : store.fields(at: state.revision)
      if state.isLeased { oldLease = StoredKeyValue(record).lease }
      old = record
    }
    let lease = put.ignoreLease ? oldLease : put.lease
    let revision = step.next()
    let state = KeyState(after: before, revision: revision, isLeased: lease != 0)
    let record = Self.record(
      state, put: put, keeping: put.ignoreValue ? old : nil, lease: lease)
    index.put(key, at: location, state, recordBytes: record.count)
    recordCounts.add(at: revision.main)
    store.append(revision, isTombstone: false, record: record)
    if oldLease != lease {
      if oldLease != 0 { effects.leases.append(.detach(key: key)) }
      if lease != 0 { effects.leases.append(.attach(lease, key: key)) }
    }
    effects.changes.append(Change(kind: .put, key: key, revision: revision, keyValue: record))
    return PutResult(revision: revision.main, previous: readsPrevious ? old : nil)
  }

  private static func record(
    _ state: KeyState, put: PutOperation, keeping old: Bytes?, lease: LeaseID
  ) -> Bytes {
    @inline(__always) func encode(_ value: UnsafeRawBufferPointer) -> Bytes {
      put.withKey {
        StoredKeyValue.encode(
          key: $0, createRevision: state.created, modRevision: state.revision.main,
          version: state.version, value: value, lease: lease)
      }
    }
    guard let old else { return put.bytes.withBuffer(at: put.fields.value, encode) }
    let fields = StoredKeyValue(old)
    return old.withBuffer(at: fields.value, encode)
  }

  mutating func applyDelete(
    _ request: Etcdserverpb_DeleteRangeRequest, step: inout WriteStep,
    effects: inout ApplyEffects
  ) -> DeleteRangeResult {
    var victims: [(key: Bytes, mark: Mark)] = []
    _ = index.scan(KeyBounds(KeyRange(request)), at: .max, visitsMax: .max) { visible in
      victims.append((Bytes(visible.key), visible.mark))
      return true
    }
    var previous: [Bytes] = []
    for (key, mark) in victims {
      if request.prevKv { previous.append(store.copy(at: mark.revision)) }
      if mark.isLeased { effects.leases.append(.detach(key: key)) }
      bury(key, at: index.find(key), step: &step, effects: &effects)
    }
    return DeleteRangeResult(
      revision: step.visible, deleted: Int64(victims.count), previous: previous)
  }

  /// Writes a tombstone for one live key. The caller must detach the key from its lease.
  private mutating func bury(
    _ key: Bytes, at location: KeyIndex.Location, step: inout WriteStep,
    effects: inout ApplyEffects
  ) {
    let revision = step.next()
    index.delete(key, at: location, revision: revision)
    recordCounts.add(at: revision.main)
    store.append(
      revision, isTombstone: true, record: StoredKeyValue.encodeTombstone(key: key))
    let deletion = StoredKeyValue.encodeDeletion(key: key, at: revision.main)
    effects.changes.append(Change(kind: .delete, key: key, revision: revision, keyValue: deletion))
  }
}
