public import ApusBase
public import RaftActor

/// The STORE thread's view of the records, in three layers: the active write buffer, the sealed
/// buffers that are being committed, and the LMDB database.
///
/// Entries are applied with `append`, `remove`, `put` and `delete`. `seal` returns a buffer for the
/// BACKEND thread to commit, and `didCommit` drops it afterwards. Used by one thread at a time.
public final class BufferedRecordStore {
  private let backend: Backend
  private let view: ReadView
  // Exclusivity checks are off (docs/performance.md). The compiler still prevents changing a record
  // while it is read in place, because the state machine holds this store as a value.
  @exclusivity(unchecked) private var active = WriteBuffer()
  /// Sealed and not known to be committed, oldest first.
  @exclusivity(unchecked) private var sealed: [SealedBuffer] = []
  /// Most reads are of committed records. These two properties let such reads skip the buffers.
  @exclusivity(unchecked) private var firstBuffered: Revision?
  @exclusivity(unchecked) public private(set) var hasRemovals = false
  /// See ``RecordStore/damagedReads``.
  public var damagedReads: Int { damagedCount }
  @exclusivity(unchecked) private var damagedCount = 0
  @exclusivity(unchecked) private var scattered = ScatteredReads()
  /// Whether this thread's recent reads of single records have waited for the disk.
  public var needsHints: Bool { scattered.needHints }

  public init(backend: Backend) throws(BackendError) {
    self.backend = backend
    view = try backend.makeReadView()
  }

  public func countDamagedRead() { damagedCount += 1 }

  /// Bytes applied and not yet committed.
  public var pendingBytes: Int {
    sealed.reduce(active.byteCount) { $0 + $1.buffer.byteCount }
  }

  /// The store's size and the part in use once all buffers are committed, assuming that they fill
  /// free space first.
  ///
  /// `taken` is the size that etcd's file would have. It excludes removed values, and counts LMDB's
  /// free pages as available for values, because etcd would reuse them.
  public var sizes: (file: Int64, inUse: Int64, taken: Int64) {
    let written = backend.sizes
    var inUse = written.inUse + active.byteCount
    for waiting in sealed where waiting.id > written.buffer { inUse += waiting.buffer.byteCount }
    return (Int64(max(written.allocated, inUse)), Int64(inUse), Int64(max(written.tree, inUse)))
  }

  /// True when nothing was applied since the last `seal`.
  public var isActiveEmpty: Bool { active.isEmpty }

  // MARK: Changes

  /// Adds a record. - Precondition: `revision` is higher than every one before.
  public func append(_ revision: Revision, isTombstone: Bool, _ record: Bytes) {
    if active.recordCount == 0, let last = sealed.last?.buffer.lastRevision {
      precondition(last < revision, "records are appended in order of revision")
    }
    active.append(revision, isTombstone: isTombstone, record)
    if firstBuffered == nil { firstBuffered = revision }
  }

  /// The newest `count` records were made by this entry.
  public func noteOrigin(_ entry: Entry, ofLast count: Int) {
    active.noteOrigin(entry, ofLast: count)
  }

  /// Hides the record at once and deletes it with the next commit (compaction).
  public func remove(_ revision: Revision) {
    active.remove(revision)
    hasRemovals = true
  }

  /// A change of another table. Not visible here before its commit: those tables' owners keep their
  /// state in memory and read the file only at start.
  public func put(_ bucket: BackendBucket, _ key: Bytes, _ value: Bytes) {
    active.put(bucket, key, value)
  }

  public func delete(_ bucket: BackendBucket, _ key: Bytes) { active.delete(bucket, key) }

  // MARK: Commit cycle

  /// Closes the active buffer, for the BACKEND thread to commit, and begins another. Works on an
  /// empty buffer too: the index may have moved over entries without effect.
  public func seal(consistentIndex: LogIndex, term: Term) -> SealedBuffer {
    let result = SealedBuffer(
      id: backend.takeBufferID(), consistentIndex: consistentIndex, term: term, buffer: active)
    active = WriteBuffer(sizedLike: result.buffer)
    sealed.append(result)
    return result
  }

  /// Drops the buffers up to `id`, which are committed, and renews the read view. Invalidates
  /// pointers to records that were read earlier.
  public func didCommit(through id: UInt64) throws(BackendError) {
    try view.renew()
    sealed.removeAll { $0.id <= id }
    let buffers = sealed.map(\.buffer) + [active]
    firstBuffered = buffers.lazy.compactMap(\.firstRevision).first
    hasRemovals = buffers.contains(where: \.hasRemovals)
  }

  /// Moves to the newest file after a defragmentation, so that the old one can go.
  public func renew() throws(BackendError) { try view.renew() }

  // MARK: Reads

  /// The record at `revision`, tombstone or not; nil if there is none or it was removed.
  public func record(at revision: Revision) throws(BackendError) -> Bytes? {
    try withRecord(at: revision) { Bytes($0) }
  }

  /// Calls `body` with the record in place, without a copy; valid during the call.
  public func withRecord<Result>(
    at revision: Revision, _ body: (UnsafeRawBufferPointer) -> Result
  ) throws(BackendError) -> Result? {
    if !isBuffered(revision) { scattered.count() }
    return try withParts(at: revision, hints: scattered.needHints) { body(view.join($0)) }
  }

  @inline(__always)
  public func withParts<Result>(
    at revision: Revision, hints: Bool = false, _ body: (RecordParts) -> Result
  ) throws(BackendError) -> Result? {
    if hasRemovals, isRemoved(revision) { return nil }
    guard let firstBuffered, revision >= firstBuffered else {
      return try view.parts(at: revision, hints: hints).map(body)
    }
    if let first = active.firstRevision, revision >= first {
      return active.withRecord(at: revision) { body(RecordParts(head: $0)) }
    }
    for pending in sealed.reversed() {
      if let first = pending.buffer.firstRevision, revision >= first {
        return pending.buffer.withRecord(at: revision) { body(RecordParts(head: $0)) }
      }
    }
    return try view.parts(at: revision, hints: hints).map(body)
  }

  /// The record at `revision` with or without its value, which may be damaged.
  public func fields(at revision: Revision) throws(BackendError) -> Bytes? {
    if hasRemovals, isRemoved(revision) { return nil }
    if isBuffered(revision) { return try record(at: revision) }
    return try view.fields(at: revision)
  }

  public func byteCount(at revision: Revision) throws(BackendError) -> Int? {
    if isBuffered(revision) { return try withParts(at: revision) { $0.byteCount } }
    return try view.unverifiedParts(at: revision)?.byteCount
  }

  /// Finds only committed records.
  public func pin(at revision: Revision) throws(BackendError) -> PinnedRecord? {
    try view.pin(at: revision)
  }

  /// Whether the record may be missing from the files, and so from the views of other threads.
  @inline(__always)
  public func isBuffered(_ revision: Revision) -> Bool {
    firstBuffered.map { revision >= $0 } ?? false
  }

  /// Has the kernel read about `bytesMax` of these values side by side, instead of fault by fault.
  public func readAhead(_ revisions: ArraySlice<Revision>, bytesMax: Int) {
    var bytes = 0
    for revision in revisions where bytes < bytesMax {
      guard let parts = try? view.unverifiedParts(at: revision) else { continue }
      bytes += parts.byteCount
      EdgeReadAhead.fetch(parts.value)
    }
  }

  /// The error for a record that the key index knows and the file does not have.
  public func missing(_ revision: Revision) -> BackendError {
    view.environment.damaged("the record of revision \(revision.main) is missing")
  }

  public func missing(among revisions: Range<Int64>) -> BackendError {
    view.environment.damaged(
      "a record of the revisions \(revisions.lowerBound) to \(revisions.upperBound - 1) is missing")
  }

  public func prefetch(_ revisions: [Revision]) { view.prefetch(revisions) }

  public func prefetch(behind position: Int, of revisions: UnsafeBufferPointer<Revision>) {
    view.prefetch(behind: position, of: revisions)
  }

  /// Visits records from `first` on, in order of revision, until `body` returns false.
  ///
  /// - Parameter damagedValue: see ``ReadView/scanRecords(from:reading:damagedValue:_:)``.
  public func scan(
    from first: Revision = Revision(main: 0), reading part: RecordPart = .whole,
    damagedValue: ((Revision) -> Void)? = nil,
    _ body: (_ revision: Revision, _ isTombstone: Bool, _ record: UnsafeRawBufferPointer) -> Bool
  ) throws(BackendError) {
    let mayHide = hasRemovals
    let buffers = sealed.map(\.buffer) + [active]
    // The view may already show what a buffer holds, when it was renewed before `didCommit`.
    let buffered = firstBuffered
    var goesOn = true
    try view.scanRecords(from: first, reading: part, damagedValue: damagedValue) {
      revision, isTombstone, record in
      if let buffered, revision >= buffered { return false }
      if mayHide, isRemoved(revision) { return true }
      goesOn = body(revision, isTombstone, record)
      return goesOn
    }
    for buffer in buffers where goesOn {
      goesOn = buffer.scan(from: first) { revision, isTombstone, record in
        mayHide && isRemoved(revision) ? true : body(revision, isTombstone, record)
      }
    }
  }

  /// The newest record's revision, removed ones included.
  public func lastRevision() throws(BackendError) -> Revision? {
    if let last = active.lastRevision { return last }
    for pending in sealed.reversed() {
      if let last = pending.buffer.lastRevision { return last }
    }
    return try view.lastRevision()
  }

  private func isRemoved(_ revision: Revision) -> Bool {
    if active.hasRemovals, active.hasRemoved(revision) { return true }
    return sealed.contains { $0.buffer.hasRemovals && $0.buffer.hasRemoved(revision) }
  }
}
