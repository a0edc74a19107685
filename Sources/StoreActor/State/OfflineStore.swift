public import ApusBase
import ApusScheduling
public import ApusStorage
public import RaftActor

/// A store that applies committed entries outside a member: on one thread, with no clock, quota or
/// callers. It writes to its backend only in ``commit()``.
public final class OfflineStore {
  private let backend: Backend
  private var machine: StateMachine<DiskRecords>
  private var output = ApplyOutput()

  public init(backend: Backend, failed: @escaping @Sendable (BackendError) -> Never) throws {
    self.backend = backend
    machine = try StoreLoader.load(
      backend: backend, settings: .init(member: 0, cluster: 0, maxLearners: .max),
      lessor: Lessor(ttlMin: 1, retryPeriod: .seconds(1)), failed: failed)
  }

  public var revision: Int64 { machine.kv.currentRevision }
  public var compactRevision: Int64 { machine.kv.compactRevision }
  /// What the last entry did to keys.
  public var changes: [Change] { output.effects.changes }
  /// The lease that the last entry ended.
  public var revokedLease: LeaseID? { output.revokedLease }

  /// Sets the properties of a member that decide what an entry does.
  public func adopt(maxLearners: Int, leaseTTLMin: Int64, imitatesOldestEtcd: Bool) {
    machine.settings.imitatesOldestEtcd = imitatesOldestEtcd
    machine.settings.maxLearners = maxLearners
    machine.lessor.ttlMin = leaseTTLMin
  }

  /// - Precondition: `entry` follows the last entry of the store.
  public func apply(_ entry: Entry) throws {
    output.removeAll()
    try machine.apply(entry, now: .zero, hasSpace: { _ in true }, output: &output)
    for write in output.writes { buffers.apply(write) }
    // Nobody reads the counts, and they grow with every lease that is granted.
    if !output.changedLeases.isEmpty { _ = machine.takeCounts() }
  }

  /// Whether a commit would release a lot of memory.
  public var needsCommit: Bool { buffers.pendingBytes > Limits.commitBytes }

  /// Writes all that was applied to the backend, and removes what has been compacted.
  public func commit() throws {
    let progress = (machine.applied, max(machine.appliedTerm, backend.progress.term))
    guard isCompacting else { return try buffers.commit(to: backend, at: progress) }
    try machine.kv.finishCompaction(in: backend, at: progress)
    while try backend.reclaim(maxBytes: .max) == .goesOn { try buffers.renew() }
  }

  public func hashKV(_ revision: Int64) throws(KVError) -> KeyValueHash {
    try machine.kv.hashKV(revision)
  }

  /// Begins to read the keys with a prefix as of a revision, for ``nextPage(of:)``.
  public func openRange(prefix: Bytes, at revision: Int64) throws(KVError) -> RangeCursor {
    var request = RangeOperation()
    request.key = prefix.isEmpty ? [0] : prefix[...]
    request.rangeEnd = prefix.prefixEnd[...]
    request.revision = revision
    return try machine.kv.openRange(request)
  }

  /// The next encoded `mvccpb.KeyValue` messages in key order, about 1 MiB of them; nil at the end.
  public func nextPage(of cursor: inout RangeCursor) throws(KVError) -> [Bytes]? {
    while !cursor.isDone, cursor.rows.isEmpty {
      _ = try machine.kv.advance(&cursor, visits: 10_000, bytes: 1 << 20)
    }
    return cursor.rows.isEmpty ? nil : cursor.takeRows().records
  }

  /// The changes since the last commit, for a snapshot of a backend that must not be written to.
  public func takeUncommitted() -> SnapshotOverrides {
    let sealed = buffers.seal(consistentIndex: machine.applied, term: machine.appliedTerm)
    var overrides = SnapshotOverrides()
    overrides.add(sealed.buffer.batch)
    overrides.setProgress(consistentIndex: sealed.consistentIndex, term: sealed.term)
    return overrides
  }

  private var buffers: BufferedRecordStore { machine.kv.store.buffers }
  private var isCompacting: Bool { machine.kv.finishedCompactRevision < machine.kv.compactRevision }
}

extension BufferedRecordStore {
  /// Seals the active buffer and commits it on the calling thread.
  func commit(to backend: Backend, at progress: Backend.Progress) throws(BackendError) {
    let sealed = seal(consistentIndex: progress.consistentIndex, term: progress.term)
    try backend.commit(sealed)
    try didCommit(through: sealed.id)
  }
}
