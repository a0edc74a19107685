public import ApusBase
import CApusLMDB
import Glibc
import Synchronization

/// A consistent view of the committed store: an LMDB read transaction and its value files.
///
/// One thread at a time may use a view (`MDB_NOTLS` in lmdb.h). Returned buffers stay valid
/// until `renew()` or until the view is destroyed, but a record is valid only until the next one is
/// read. LMDB cannot reuse pages that a view can see, so a long-lived view makes the file grow.
/// Renew it after every commit.
public final class ReadView {
  private let backend: Backend
  /// Unchecked exclusivity, as for `lastFile`: every record reads it, and it is replaced in one step.
  @exclusivity(unchecked) private(set) var environment: Environment
  private(set) var txn: OpaquePointer
  /// Stays at the last record that was read, because the records of a range are often adjacent.
  private var records: TableCursor
  private var lastRead = Revision(main: -1)
  /// LMDB copies the pages that a transaction changes and leaves all others in place (`mdb_page_touch`), and an
  /// append changes no leaf but the last. So a record on any other leaf stays where it is until
  /// ``Environment/lastRearrangement``. Unchecked exclusivity: only ever read, added to or replaced in one step.
  @exclusivity(unchecked) private var cache = RecordCache()
  /// The address of the newest record's key, looked up on demand. A key that is at least a page
  /// away from it is on another leaf, and so may be cached.
  private var lastKey: UnsafeRawPointer?
  private(set) var files: ValueFiles { didSet { lastFile = nil } }
  /// One of `files`. Consecutive records mostly have their values in the same one.
  @exclusivity(unchecked) private var lastFile:
    (number: ValueFile.Number, map: UnsafeRawBufferPointer)?
  private var joined = JoinedRecord()

  init(_ backend: Backend) throws(BackendError) {
    self.backend = backend
    files = backend.values.files
    environment = backend.environment
    txn = try environment.beginRead()
    do {
      records = try TableCursor(environment, txn, .key)
    } catch {
      mdb_txn_abort(txn)
      throw error
    }
    backend.views.add(1, ordering: .relaxed)
    // A commit may have happened between listing the value files and beginning the transaction.
    try renew()
  }

  deinit {
    mdb_txn_abort(txn)
    backend.views.subtract(1, ordering: .relaxed)
  }

  /// True once a defragmentation or snapshot install has put another file in place. The view stays
  /// readable; it shows the old content until renewed.
  public var isStale: Bool { environment !== backend.environment }

  /// Moves to the newest commit, and to the newest file. Invalidates buffers handed out before.
  public func renew() throws(BackendError) {
    files = try backend.values.files(for: renewTransaction)
  }

  private func renewTransaction() throws(BackendError) {
    let current = backend.environment
    lastKey = nil
    if current === environment {
      let before = mdb_txn_id(txn)
      mdb_txn_reset(txn)
      let code = mdb_txn_renew(txn)
      // LMDB reads the transaction's ID with a plain load, which arm64 may order after the next one.
      atomicMemoryFence(ordering: .acquiring)
      if code != 0 || current.lastRearrangement.load(ordering: .acquiring) > before {
        cache = RecordCache()
      }
      try current.check(code, "renew")
      try records.renew(txn)
    } else {
      cache = RecordCache()
      let begun = try current.beginRead()
      do {
        records = try TableCursor(current, begun, .key)
      } catch {
        mdb_txn_abort(begun)
        throw error
      }
      mdb_txn_abort(txn)
      txn = begun
      environment = current
    }
  }

  /// The value at `key`, or nil. The `key` table has ``record(at:)``.
  public func get(
    _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer
  ) throws(BackendError) -> UnsafeRawBufferPointer? {
    guard !key.isEmpty else { return nil }
    guard LongKey.needsLongForm(key) else { return try environment.get(txn, bucket, key) }
    let storedKey = LongKey.storedKey(key)
    let found = try storedKey.withBuffer { (raw) throws(BackendError) in
      try environment.get(txn, bucket, raw)
    }
    guard let found else { return nil }
    guard let (whole, value) = LongKey.split(found), whole.compare(key) == 0 else {
      throw environment.damaged("long key in \(bucket.name)")
    }
    return value
  }

  public func get(
    _ bucket: BackendBucket, _ key: Bytes
  ) throws(BackendError) -> UnsafeRawBufferPointer? {
    try key.withBuffer { (raw) throws(BackendError) in try get(bucket, raw) }
  }

  /// The record of the `key` table at `revision`, be it a tombstone or not.
  public func record(at revision: Revision) throws(BackendError) -> UnsafeRawBufferPointer? {
    try parts(at: revision).map(join)
  }

  func join(_ parts: RecordParts) -> UnsafeRawBufferPointer { joined.join(parts) }

  /// - Parameter hints: see ``ScatteredReads``.
  @inline(__always)
  func parts(at revision: Revision, hints: Bool = false) throws(BackendError) -> RecordParts? {
    if let found = cache.record(at: revision), !hints || found.value == nil,
      let parts = verified(found, at: revision)
    {
      return parts
    }
    return try find(revision, hints: hints)
  }

  /// Verifies a cached record again, because the kernel may have evicted and reread its pages.
  ///
  /// - Returns: nil if it is damaged. The search that follows reports the error.
  @inline(__always)
  private func verified(_ found: RecordCache.Found, at revision: Revision) -> RecordParts? {
    var stored = found.stored
    if environment.format == .withChecksums {
      let checksum = RecordChecksum(revision)
      guard checksum.isIntact(stored) else { return nil }
      stored = checksum.payload(of: stored)
    }
    guard let start = found.value, let record = SeparatedRecord(stored) else {
      return RecordParts(head: stored)
    }
    let value = UnsafeRawBufferPointer(start: start, count: record.place.byteCount)
    return record.place.matches(value) ? record.parts(value: value) : nil
  }

  private func find(_ revision: Revision, hints: Bool) throws(BackendError) -> RecordParts? {
    if lastKey == nil { lastKey = try records.last()?.key.baseAddress }
    guard let entry = try search(revision) else { return nil }
    let parts = try read(.whole, of: entry, hints: hints).get()
    if let lastKey, let start = entry.key.baseAddress, entry.key.count == RevisionKey.byteCount,
      abs(start - lastKey) >= environment.pageBytes
    {
      cache.insert((entry.value, parts.value.baseAddress), at: revision)
    }
    return parts
  }

  /// The record at `revision` without its value, which may be damaged.
  func fields(at revision: Revision) throws(BackendError) -> Bytes? {
    guard let entry = try search(revision) else { return nil }
    return try fields(of: entry)
  }

  /// Does not touch a large value, which must not be passed on.
  func unverifiedParts(at revision: Revision) throws(BackendError) -> RecordParts? {
    guard let entry = try search(revision) else { return nil }
    return try read(.length, of: entry).get()
  }

  /// Does not touch a large value.
  func pin(at revision: Revision) throws(BackendError) -> PinnedRecord? {
    guard let entry = try search(revision) else { return nil }
    let stored = try read(.stored, of: entry).get().head
    guard let record = SeparatedRecord(stored) else {
      return PinnedRecord(stored: Bytes(stored), file: nil)
    }
    return PinnedRecord(stored: Bytes(stored), file: try files.file(of: record.place))
  }

  func prefetch(_ revisions: [Revision]) { cache.prefetch(revisions) }

  func prefetch(behind position: Int, of revisions: UnsafeBufferPointer<Revision>) {
    cache.prefetch(behind: position, of: revisions)
  }

  /// Verifies and reads a record of the `key` table.
  ///
  /// - Returns: a failure if only the value is damaged.
  /// - Throws: for any other damage.
  private func read(
    _ part: RecordPart, of entry: TableCursor.Entry, hints: Bool = false
  ) throws(BackendError) -> Result<RecordParts, BackendError> {
    let readsValue = part == .whole || part == .stored
    let (stored, isValueDamaged) = try environment.record(entry, readsValue: readsValue)
    guard part != .stored, let record = SeparatedRecord(stored) else {
      guard isValueDamaged else { return .success(RecordParts(head: stored)) }
      let error = BackendError.corrupted(
        file: environment.path, detail: "wrong checksum of the value of \(entry.key.recordName)")
      backend.damagedValues.note(try environment.revision(of: entry.key).revision, error)
      return readsValue ? .failure(error) : .success(RecordParts(head: stored))
    }
    guard part == .whole else { return .success(record.parts(value: try locate(record.place))) }
    let file = try files.file(of: record.place)
    let value = try file.uncheckedValue(at: record.place)
    if hints { EdgeReadAhead.fetch(value) }
    guard let error = file.damage(of: value, at: record.place) else {
      return .success(record.parts(value: value))
    }
    backend.damagedValues.note(try environment.revision(of: entry.key).revision, error)
    return .failure(error)
  }

  /// The value is not verified.
  @inline(__always)
  private func locate(_ place: ValuePlace) throws(BackendError) -> UnsafeRawBufferPointer {
    let end = place.offset + place.byteCount
    if let (number, map) = lastFile, number == place.file, end <= map.count {
      return UnsafeRawBufferPointer(rebasing: map[place.offset..<end])
    }
    let file = try files.file(of: place)
    lastFile = (place.file, file.map)
    return try file.uncheckedValue(at: place)
  }

  private func fields(of entry: TableCursor.Entry) throws(BackendError) -> Bytes {
    let stored = try environment.record(entry, readsValue: false).payload
    return SeparatedRecord.fields(ofStored: stored)
  }

  private func search(_ revision: Revision) throws(BackendError) -> TableCursor.Entry? {
    let mayBeNext = revision.mayFollow(lastRead)
    lastRead = revision
    return try RevisionKey.withBytes(revision) { (key) throws(BackendError) in
      let ordinary = UnsafeRawBufferPointer(rebasing: key[..<RevisionKey.byteCount])
      // Records are often read in the order in which they were written, so try the next one first.
      if mayBeNext, let next = try records.next(), next.key.compare(ordinary) == 0 {
        return next
      }
      if let found = try records.find(ordinary) { return found }
      return try records.find(key)
    }
  }

  /// Nil in a format without a ``StoreSummary``.
  func recordCount() throws(BackendError) -> UInt64? { try environment.summary(txn)?[.key].count }

  /// Throws unless a scan of a whole table has found as many records as were written to it.
  func requireComplete(_ bucket: BackendBucket, found: Int) throws(BackendError) {
    guard let written = try environment.summary(txn)?[bucket].count, written != found else {
      return
    }
    throw environment.damaged(
      "table \(bucket.name) has \(found) records, but \(written) were written")
  }

  /// Visits entries with `from <= key < to` in byte order until `body` returns false.
  ///
  /// - Parameter to: nil means to the end.
  /// - Parameter part: what `body` will read of a record of the `key` table.
  public func scan(
    _ bucket: BackendBucket, from: Bytes = [], to: Bytes? = nil, reading part: RecordPart = .whole,
    _ body: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(BackendError) ->
      Bool
  ) throws(BackendError) {
    let cursor = try TableCursor(environment, txn, bucket)
    // Stored keys sort like the real keys only within their unhashed prefix, so seek by that
    // prefix.
    let start = Bytes(from.prefix(LongKey.plainBytesMax))
    var entry = try start.withBuffer { (raw) throws(BackendError) in try cursor.seek(raw) }
    var run: [TableCursor.Entry] = []
    var joined = JoinedRecord()
    while let (key, stored) = entry {
      let value =
        bucket == .key
        ? joined.join(try read(part, of: (key, stored)).get(), reading: part)
        : try environment.payload(of: (key, stored), in: bucket)
      entry = try cursor.nextOfMany()
      if LongKey.isLongForm(key) {
        guard let whole = LongKey.split(value) else {
          throw environment.damaged("long key in \(bucket.name)")
        }
        run.append(whole)
        if let following = entry, Self.sameRun(key, following.key) { continue }
        run.sort { $0.key.compare($1.key) < 0 }
        for (key, value) in run where try !Self.visit(key, value, from, to, body) { return }
        run.removeAll(keepingCapacity: true)
      } else if try !Self.visit(key, value, from, to, body) {
        return
      }
    }
  }

  private static func sameRun(
    _ key: UnsafeRawBufferPointer, _ next: UnsafeRawBufferPointer
  ) -> Bool {
    LongKey.isLongForm(next)
      && memcmp(key.baseAddress!, next.baseAddress!, LongKey.plainBytesMax) == 0
  }

  /// False when the scan is over.
  private static func visit(
    _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, _ from: Bytes, _ to: Bytes?,
    _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(BackendError) -> Bool
  ) throws(BackendError) -> Bool {
    if !from.isEmpty, from.withUnsafeBytes({ key.compare($0) }) < 0 { return true }
    if let to, to.withUnsafeBytes({ key.compare($0) }) >= 0 { return false }
    return try body(key, value)
  }

  /// Visits records of the `key` table from `first` on, in order, until `body` returns false.
  ///
  /// - Parameter part: what `body` will read of a record.
  /// - Parameter damagedValue: if given, a damaged value does not end the scan. This is called with
  ///   its revision, and then `body` with the record's other fields.
  public func scanRecords(
    from first: Revision, reading part: RecordPart = .whole,
    damagedValue: ((Revision) -> Void)? = nil,
    _ body: (_ revision: Revision, _ isTombstone: Bool, _ record: UnsafeRawBufferPointer) -> Bool
  ) throws(BackendError) {
    let cursor = try TableCursor(environment, txn, .key)
    var readAhead = part == .edges ? try EdgeReadAhead(environment, txn) : nil
    var entry = try cursor.seek(first)
    var joined = JoinedRecord()
    while let (key, stored) = entry {
      try readAhead?.visit((key, stored))
      let (revision, isTombstone) = try environment.revision(of: key)
      switch try read(part, of: (key, stored)) {
      case .success(let parts):
        guard body(revision, isTombstone, joined.join(parts, reading: part)) else { return }
      case .failure(let error):
        guard let damagedValue else { throw error }
        damagedValue(revision)
        let fields = try fields(of: (key, stored))
        guard fields.withUnsafeBytes({ body(revision, isTombstone, $0) }) else { return }
      }
      entry = try cursor.nextOfMany()
    }
  }

  /// The newest record's revision, or nil when the `key` table is empty.
  public func lastRevision() throws(BackendError) -> Revision? { try environment.lastRevision(txn) }
}

extension Revision {
  /// Whether this revision directly follows `other`, in the same transaction or in the next.
  fileprivate func mayFollow(_ other: Revision) -> Bool {
    main == other.main ? sub == other.sub + 1 : main == other.main + 1 && sub == 0
  }
}
