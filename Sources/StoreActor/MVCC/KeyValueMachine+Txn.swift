public import ApusBase
import ApusScheduling
import ApusStorage
import EtcdAPI
import FoundationEssentials

extension KeyValueMachine {
  /// Applies a transaction that may write. Atomic: it fails without effect, or runs to its end.
  ///
  /// Comparisons of all levels on the taken path are decided first, against the state before; then
  /// the operations on that path are checked, then run in order.
  /// - Throws: `futureRevision`, `compacted` (ranges), `keyNotFound`, `leaseNotFound` (puts).
  public mutating func txn(
    _ request: Txn, leaseExists: (LeaseID) -> Bool,
    effects: inout ApplyEffects
  ) throws(KVError) -> TxnResult {
    var reader = TxnReader(.atOnce)
    return try txn(decide(request), reader: &reader, leaseExists: leaseExists, effects: &effects)
  }

  /// The same for a transaction that has just been decided, with a choice of when its ranges are read.
  ///
  /// - Returns: the result, in which the ranges that `reader` has put off are empty. It has no
  ///   responses if reads are skipped.
  mutating func txn(
    _ path: TxnPath, reader: inout TxnReader, leaseExists: (LeaseID) -> Bool,
    effects: inout ApplyEffects
  ) throws(KVError) -> TxnResult {
    try check(path.operations, leaseExists: leaseExists, reader: &reader)
    if case .later = reader.reads, reader.readsAfterWrite, reader.writesLeft > 1 {
      reader.writtenKeys = path.operations.compactMap(\.writtenKeys)
    }
    var step = WriteStep(after: currentRevision)
    var result = run(path, place: [], step: &step, reader: &reader, effects: &effects)
    currentRevision = step.visible
    result.revision = currentRevision
    return result
  }

  // MARK: - Decision

  func decide(_ request: Txn) -> TxnPath {
    let succeeded = holds(request.compares, decidesEntry: true)
    var path = TxnPath(succeeded: succeeded, branch: succeeded ? request.success : request.failure)
    for case .txn(let nested) in path.branch { path.nested.append(decide(nested)) }
    return path
  }

  /// - Parameter decidesEntry: see ``RecordStore/record(at:)``.
  func holds(_ compares: [Txn.Comparison], decidesEntry: Bool) -> Bool {
    // A loop, because a closure would copy the machine and retain each of its parts.
    for compare in compares where !holds(compare, decidesEntry) { return false }
    return true
  }

  private func holds(_ compare: Txn.Comparison, _ decidesEntry: Bool) -> Bool {
    guard compare.fields.rangeEnd.isEmpty else { return holdsInRange(compare, decidesEntry) }
    let location = index.find(compare.fields.key, of: compare.bytes, near: nextKey)
    guard let state = index.state(at: location) else { return Self.holdsIfAbsent(compare) }
    return holds(compare, for: state, decidesEntry)
  }

  private static func holdsIfAbsent(_ compare: Txn.Comparison) -> Bool {
    compare.target != .value && outcome(compare, order: order(0, to: compare))
  }

  @inline(never)
  private func holdsInRange(_ compare: Txn.Comparison, _ decidesEntry: Bool) -> Bool {
    var isEmpty = true
    var holdsForAll = true
    _ = index.scan(KeyBounds(compare.range), at: .max, visitsMax: .max) { visible in
      isEmpty = false
      holdsForAll = holds(compare, for: KeyState(visible.entry), decidesEntry)
      return holdsForAll
    }
    return isEmpty ? Self.holdsIfAbsent(compare) : holdsForAll
  }

  private func holds(_ compare: Txn.Comparison, for state: KeyState, _ decidesEntry: Bool) -> Bool {
    let order: Int
    switch compare.target {
    case .version: order = Self.order(state.version, to: compare)
    case .create: order = Self.order(state.created, to: compare)
    case .mod: order = Self.order(state.revision.main, to: compare)
    case .lease:
      order = Self.order(state.isLeased ? lease(at: state.revision) : 0, to: compare)
    case .value:
      let record = decidesEntry ? store.record(at: state.revision) : store.copy(at: state.revision)
      order = Bytes(record[StoredKeyValue(record).value]).compare(compare.value)
    case .UNRECOGNIZED: order = 0
    }
    return Self.outcome(compare, order: order)
  }

  private static func order(_ stored: Int64, to compare: Txn.Comparison) -> Int {
    stored < compare.number ? -1 : stored > compare.number ? 1 : 0
  }

  private static func outcome(_ compare: Txn.Comparison, order: Int) -> Bool {
    switch compare.result {
    case .equal: order == 0
    case .notEqual: order != 0
    case .greater: order > 0
    case .less: order < 0
    case .UNRECOGNIZED: true
    }
  }

  // MARK: - Checks

  /// Checks the operations on the taken path, and counts those that write. The first mistake is
  /// reported, as by `checkTxn` in etcd 3.7 (server/etcdserver/txn/txn.go).
  private func check(
    _ operations: [Txn.Operation], leaseExists: (LeaseID) -> Bool, reader: inout TxnReader
  ) throws(KVError) {
    for operation in operations {
      switch operation {
      case .put(let put):
        try checkPut(put, leaseExists: leaseExists)
        reader.writesLeft += 1
      case .deleteRange: reader.writesLeft += 1
      case .range(let range):
        try checkRange(range)
        if reader.writesLeft > 0 { reader.readsAfterWrite = true }
      case .txn, .empty: break
      }
    }
  }

  /// Unlike a range on its own, only revision 0 is passed over here, not negative ones.
  func checkRange(_ request: RangeOperation) throws(KVError) {
    if request.revision == 0 { return }
    if request.revision > currentRevision { throw .futureRevision }
    if request.revision < compactRevision { throw .compacted }
  }

  private func checkPut(_ request: PutOperation, leaseExists: (LeaseID) -> Bool) throws(KVError) {
    if request.lease != 0 && !leaseExists(request.lease) { throw .leaseNotFound }
    if request.ignoreValue || request.ignoreLease {
      guard index.state(of: request.key) != nil else { throw .keyNotFound }
    }
  }

  // MARK: - Execution

  private mutating func run(
    _ path: TxnPath, place: [Int], step: inout WriteStep, reader: inout TxnReader,
    effects: inout ApplyEffects
  ) -> TxnResult {
    var responses: [OperationResult] = []
    var nestedCount = 0
    for number in path.branch.indices {
      let response: OperationResult
      switch path.branch[number] {
      case .range(let range): response = read(range, step, at: place, number, reader: &reader)
      case .put(let put):
        reader.writesLeft -= 1
        let readsPrevious =
          put.prevKv && readsPreviousNow(key: put.key, step, at: place + [number], reader: &reader)
        response = .put(applyPut(put, readsPrevious: readsPrevious, step: &step, effects: &effects))
      case .deleteRange(var delete):
        reader.writesLeft -= 1
        if delete.prevKv {
          delete.prevKv = readsPreviousNow(
            key: Bytes(delete.key), rangeEnd: Bytes(delete.rangeEnd), step,
            at: place + [number], reader: &reader)
        }
        response = .deleteRange(applyDelete(delete, step: &step, effects: &effects))
      case .txn:
        let (nested, inner) = (path.nested[nestedCount], place + [number])
        nestedCount += 1
        response = .txn(run(nested, place: inner, step: &step, reader: &reader, effects: &effects))
      case .empty: response = .empty
      }
      if case .skipped = reader.reads { continue }
      responses.append(response)
    }
    return TxnResult(revision: 0, succeeded: path.succeeded, responses: responses)
  }

  /// A range can be deferred unless the transaction goes on to change its keys in the revision that
  /// it reads, because a later read would see those changes too.
  private func read(
    _ range: RangeOperation, _ step: WriteStep, at place: [Int], _ number: Int,
    reader: inout TxnReader
  ) -> OperationResult {
    let newest = step.visible
    let revision = range.revision > 0 ? range.revision : newest
    switch reader.reads {
    case .skipped: return .empty
    case .later(let keys)
    where isLong(range, at: revision, newest: newest, keysMax: keys)
      && (revision < step.main || !reader.willWrite(in: KeyRange(range))):
      reader.put(off: cursor(range, at: revision, newest: newest), at: place + [number])
      return .empty
    case .atOnce, .later:
      return .range(executeRange(range, at: revision, newest: newest))
    }
  }

  /// Whether a range has many keys or large values. The index knows the sizes of current values;
  /// those of older ones are guessed.
  private func isLong(_ range: RangeOperation, at revision: Int64, newest: Int64, keysMax: Int)
    -> Bool
  {
    guard !range.rangeEnd.isEmpty else {
      let location = range.key.withUnsafeBytes { index.find($0) }
      return location.isKnown && Int(index.entry(at: location).recordBytes) > Limits.sliceBytes
    }
    guard looksAt(range, at: revision, newest: newest) <= keysMax else { return true }
    guard !range.keysOnly, !range.countOnly else { return false }
    var keys = range.limit > 0 ? Int(clamping: range.limit) : .max
    var bytes = 0
    _ = index.scan(KeyBounds(KeyRange(range)), at: revision, visitsMax: .max) { visible in
      bytes += visible.isLatest ? Int(visible.entry.recordBytes) : Limits.smallResponseBytes
      keys -= 1
      return keys > 0 && bytes <= Limits.sliceBytes
    }
    return bytes > Limits.sliceBytes
  }

  /// Estimates how many keys a range will visit, from the index's current count.
  private func looksAt(
    _ range: RangeOperation, at revision: Int64, newest: Int64
  ) -> Int {
    let count = index.count(in: KeyRange(range))
    guard revision == newest, RangeCursor.isPlain(range) else { return count }
    if range.countOnly { return 0 }
    return range.limit > 0 ? min(count, Int(clamping: range.limit)) : count
  }
}

extension Txn.Operation {
  fileprivate var writtenKeys: KeyRange? {
    switch self {
    case .put(let put): .single(put.key)
    case .deleteRange(let delete): KeyRange(delete)
    case .range, .txn, .empty: nil
    }
  }
}
