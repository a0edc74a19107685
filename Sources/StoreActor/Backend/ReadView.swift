public import ApusBase
import CApusLMDB
import Glibc
import Synchronization

/// The committed content of the store at one moment.
///
/// Belongs to the thread that uses it (it is not Sendable); any thread may make its own. Buffers it
/// hands out stay valid until `renew()` or the view's end; records only until the next is read. Pages it can see are not reused meanwhile,
/// so a long-lived view makes the file grow: renew after every commit.
public final class ReadView {
  private let backend: Backend
  private(set) var environment: Environment
  private(set) var txn: OpaquePointer
  /// Stands where the last record was read: those of a range often lie side by side.
  private var records: TableCursor
  private var lastRead = Revision(main: -1)
  /// LMDB copies the pages that a transaction changes and leaves all others in place (`mdb_page_touch`), and an
  /// append changes no leaf but the last. So a record on any other leaf stays where it is until
  /// ``Environment/lastRearrangement``. Unchecked exclusivity: only ever read, added to or replaced in one step.
  @exclusivity(unchecked) private var cache = RecordCache()
  /// Of the newest record, once it was looked up: a key that is a page away from it is on another leaf.
  private var lastKey: UnsafeRawPointer?
  private var files: ValueFiles
  /// Unchecked exclusivity: filled in one step that calls nobody.
  @exclusivity(unchecked) private var joined = JoinedRecord()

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
    // A commit may have come between files and transaction.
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
    guard LongKey.needsLongForm(key) else { return try stored(bucket, key) }
    let storedKey = LongKey.storedKey(key)
    let found = try storedKey.withBuffer { (raw) throws(BackendError) in
      try stored(bucket, raw)
    }
    guard let found else { return nil }
    guard let (whole, value) = LongKey.split(found), whole.compare(key) == 0 else {
      throw .corrupted(file: environment.path, detail: "long key in \(bucket.name)")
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

  @inline(__always)
  func parts(at revision: Revision) throws(BackendError) -> RecordParts? {
    var found = cache.record(at: revision)
    if found == nil { found = try find(revision) }
    guard let (stored, value) = found else { return nil }
    guard let value, let record = SeparatedRecord(stored) else { return RecordParts(head: stored) }
    return record.parts(value: UnsafeRawBufferPointer(start: value, count: record.place.byteCount))
  }

  private func find(_ revision: Revision) throws(BackendError) -> RecordCache.Found? {
    if lastKey == nil { lastKey = try records.last()?.key.baseAddress }
    guard let (key, stored) = try search(revision) else { return nil }
    var found: RecordCache.Found = (stored, nil)
    if let place = SeparatedRecord(stored)?.place {
      found.value = try files.value(at: place).baseAddress
    }
    if let lastKey, let start = key.baseAddress, abs(start - lastKey) >= environment.pageBytes {
      cache.insert(found, at: revision)
    }
    return found
  }

  func prefetch(_ revisions: [Revision]) { cache.prefetch(revisions) }

  func prefetch(behind position: Int, of revisions: UnsafeBufferPointer<Revision>) {
    cache.prefetch(behind: position, of: revisions)
  }

  private func read(
    _ part: RecordPart, of stored: UnsafeRawBufferPointer, _ joined: inout JoinedRecord
  ) throws(BackendError) -> UnsafeRawBufferPointer {
    guard let record = SeparatedRecord(stored) else { return stored }
    switch part {
    case .whole: return joined.join(record.parts(value: try files.value(at: record.place)))
    case .edges, .length:
      let unread = try files.file(of: record.place).uncheckedValue(at: record.place)
      return joined.joinEdges(record.parts(value: unread))
    }
  }

  private func search(_ revision: Revision) throws(BackendError) -> TableCursor.Entry? {
    let mayBeNext = revision.mayFollow(lastRead)
    lastRead = revision
    return try RevisionKey.withBytes(revision) { (key) throws(BackendError) in
      let ordinary = UnsafeRawBufferPointer(rebasing: key[..<RevisionKey.byteCount])
      // Keys that were written one after the other are often read so: no search then.
      if mayBeNext, let next = try records.next(), next.key.compare(ordinary) == 0 {
        return next
      }
      if let found = try records.find(ordinary) { return found }
      return try records.find(key)
    }
  }

  private func stored(
    _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer
  ) throws(BackendError) -> UnsafeRawBufferPointer? {
    var wanted = MDB_val(key)
    var value = MDB_val()
    let code = mdb_get(txn, environment.table(bucket), &wanted, &value)
    if code == MDB_NOTFOUND { return nil }
    try environment.check(code, "read")
    return value.buffer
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
    // Byte order of the stored form agrees with that of keys as far as the plain part goes.
    let start = Bytes(from.prefix(LongKey.plainBytesMax))
    var entry = try start.withBuffer { (raw) throws(BackendError) in try cursor.seek(raw) }
    var run: [TableCursor.Entry] = []
    var joined = JoinedRecord()
    while let (key, stored) = entry {
      let value = bucket == .key ? try read(part, of: stored, &joined) : stored
      entry = try cursor.nextOfMany()
      if LongKey.isLongForm(key) {
        guard let whole = LongKey.split(value) else {
          throw .corrupted(file: environment.path, detail: "long key in \(bucket.name)")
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
  public func scanRecords(
    from first: Revision, reading part: RecordPart = .whole,
    _ body: (_ revision: Revision, _ isTombstone: Bool, _ record: UnsafeRawBufferPointer) -> Bool
  ) throws(BackendError) {
    let cursor = try TableCursor(environment, txn, .key)
    var readAhead = part == .edges ? try EdgeReadAhead(environment, txn) : nil
    var entry = try cursor.seek(first)
    var joined = JoinedRecord()
    while let (key, stored) = entry {
      try readAhead?.visit((key, stored))
      let (revision, isTombstone) = try environment.revision(of: key)
      guard body(revision, isTombstone, try read(part, of: stored, &joined)) else { return }
      entry = try cursor.nextOfMany()
    }
  }

  /// The newest record's revision, or nil when the `key` table is empty.
  public func lastRevision() throws(BackendError) -> Revision? { try environment.lastRevision(txn) }
}

extension Revision {
  /// Whether this is the change that a transaction, or the one after it, would add behind `other`.
  fileprivate func mayFollow(_ other: Revision) -> Bool {
    main == other.main ? sub == other.sub + 1 : main == other.main + 1 && sub == 0
  }
}
