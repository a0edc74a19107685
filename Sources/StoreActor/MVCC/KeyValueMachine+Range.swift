import ApusBase
import ApusStorage
public import EtcdAPI
import FoundationEssentials

extension KeyValueMachine {
  /// Answers a validated range request from the current state or history, in one step.
  ///
  /// For ranges that may be long, ``openRange(_:)`` does it in slices.
  /// - Throws: `compacted` or `futureRevision`.
  public func range(_ request: RangeOperation) throws(KVError) -> RangeResult {
    let revision = try readRevision(request.revision)
    return try intact { executeRange(request, at: revision, newest: currentRevision) }
  }

  /// The revision to read at; zero and less mean the current one.
  func readRevision(_ asked: Int64) throws(KVError) -> Int64 {
    if asked <= 0 { return currentRevision }
    if asked > currentRevision { throw .futureRevision }
    if asked < compactRevision { throw .compacted }
    return asked
  }

  /// - Parameter newest: the newest revision visible to this read; also the header's.
  func executeRange(
    _ request: RangeOperation, at revision: Int64, newest: Int64
  ) -> RangeResult {
    if request.rangeEnd.isEmpty && RangeCursor.isPlain(request) {
      return single(request, at: revision, newest: newest)
    }
    var cursor = cursor(request, at: revision, newest: newest)
    run(&cursor, visits: .max, bytes: .max)
    return cursor.result
  }

  private func single(
    _ request: RangeOperation, at revision: Int64, newest: Int64
  ) -> RangeResult {
    var result = RangeResult(revision: newest)
    request.key.withUnsafeBytes { key in
      let location = index.find(key)
      guard location.isKnown else { return }
      let entry = index.entry(at: location)
      let mark = index.newestMark(in: entry, at: revision)
      guard !mark.isNone, !mark.isTombstone else { return }
      result.count = 1
      guard !request.countOnly else { return }
      let visible = VisibleKey(key: key, mark: mark, entry: entry)
      withRow(visible, keysOnly: request.keysOnly) { result.rows.append($0) }
    }
    return result
  }

  // MARK: - Rows

  /// A key-only row has its lease, as up to etcd 3.6. That 3.7 omits it is a bug (etcd#22209).
  private func withRow(
    _ visible: VisibleKey, keysOnly: Bool, _ body: (RecordParts) -> Void
  ) {
    guard keysOnly else { return store.withParts(at: visible.mark.revision, body) }
    guard let row = visible.keyRow else { return withKeyRow(at: visible.mark.revision, body) }
    row.withUnsafeBytes { body(RecordParts(head: $0)) }
  }

  private func withKeyRow(at revision: Revision, _ body: (RecordParts) -> Void) {
    store.fields(at: revision).withUnsafeBytes { record in
      let fields = StoredKeyValue(trusted: record)
      StoredKeyValue.encode(
        key: UnsafeRawBufferPointer(rebasing: record[fields.key]),
        createRevision: fields.createRevision, modRevision: fields.modRevision,
        version: fields.version, lease: fields.lease
      ).withUnsafeBytes { body(RecordParts(head: $0)) }
    }
  }

  // MARK: - Slices

  /// Begins a long read that is pinned to its revision and advanced in slices.
  ///
  /// - Parameter request: validated.
  /// - Throws: `compacted` or `futureRevision`.
  public func openRange(_ request: RangeOperation) throws(KVError) -> RangeCursor {
    cursor(request, at: try readRevision(request.revision), newest: currentRevision)
  }

  func cursor(
    _ request: RangeOperation, at revision: Int64, newest: Int64
  ) -> RangeCursor {
    var cursor = RangeCursor(request, revision: revision, headerRevision: newest)
    if revision == newest { cursor.knowCount(index.count(in: cursor.range)) }
    return cursor
  }

  /// Reads on until about `visits` keys have been looked at or `bytes` of rows collected.
  ///
  /// - Returns: whether the read is complete.
  /// - Throws: `compacted` when compaction has passed the cursor's revision meanwhile.
  public func advance(
    _ cursor: inout RangeCursor, visits: Int, bytes: Int = .max
  ) throws(KVError) -> Bool {
    if cursor.isDone { return true }
    if cursor.revision < compactRevision { throw .compacted }
    try intact { run(&cursor, visits: visits, bytes: bytes) }
    return cursor.isDone
  }

  /// Like `advance`, but unchecked: the caller ensures that the cursor's records still exist.
  /// Visits at least one key or row.
  func run(_ cursor: inout RangeCursor, visits: Int, bytes: Int) {
    guard cursor.sorter != nil else { return scan(&cursor, visits: visits, bytes: bytes) }
    if cursor.rest != nil {
      scanToSort(&cursor, visits: visits, bytes: bytes)
      // Sort in the next time slice, unless the caller wants the whole result in one step.
      if cursor.rest != nil || visits != .max { return }
    }
    collect(&cursor, visits: visits, bytes: bytes)
  }

  /// Like ``advance(_:visits:bytes:)`` for a read in key order, but only adds up the lengths of its
  /// rows. The lengths of current values come from the index.
  ///
  /// - Parameter records: the maximum number of rows to read whose length is not in the index.
  func measure(_ cursor: inout RangeCursor, visits: Int, records: Int) throws(KVError) -> Bool {
    if cursor.isDone { return true }
    if cursor.revision < compactRevision { throw .compacted }
    return try intact { addLengths(&cursor, visits: visits, records: records) }
  }

  private func addLengths(_ cursor: inout RangeCursor, visits: Int, records: Int) -> Bool {
    for revision in cursor.unread { cursor.addLength(store.byteCount(at: revision)) }
    cursor.unread = []
    guard let bounds = cursor.rest else { return true }
    var left = records
    let end = index.scan(bounds, at: cursor.revision, visitsMax: visits) { visible in
      guard cursor.countKey() else { return false }
      if visible.isLatest, !cursor.keysOnly {
        cursor.addLength(Int(visible.entry.recordBytes))
        return cursor.rowsWanted > 0
      }
      if cursor.keysOnly {
        withRow(visible, keysOnly: true) { cursor.addLength($0.byteCount) }
      } else {
        cursor.addLength(store.byteCount(at: visible.mark.revision))
      }
      left -= 1
      return cursor.rowsWanted > 0 && left > 0
    }
    scanned(&cursor, end, visits: visits)
    return cursor.isDone
  }

  /// Finds the keys first and then reads their records, so that upcoming records can be prefetched.
  private func scan(_ cursor: inout RangeCursor, visits: Int, bytes: Int) {
    if cursor.keysOnly { return scanKeys(&cursor, visits: visits, bytes: bytes) }
    if cursor.unread.count < visits { findRecords(&cursor, visits: visits - cursor.unread.count) }
    readRecords(&cursor, visits: visits, bytes: bytes)
  }

  private func readRecords(_ cursor: inout RangeCursor, visits: Int, bytes: Int) {
    guard !cursor.awaitsReader else { return }
    let (revisions, before) = (cursor.unread.prefix(visits), cursor.rowBytes)
    let count = store.withParts(at: revisions) {
      cursor.add($0)
      return cursor.rowBytes - before < bytes
    }
    cursor.unread.removeFirst(count)
  }

  private func findRecords(_ cursor: inout RangeCursor, visits: Int) {
    guard let bounds = cursor.rest else { return }
    var found = Array(cursor.unread)
    found.reserveCapacity(min(visits, cursor.rowsWanted, 1_000) + found.count)
    let end = index.scan(bounds, at: cursor.revision, visitsMax: visits) { visible in
      guard cursor.countKey() else { return false }
      found.append(visible.mark.revision)
      cursor.foundBytes &+= Int(visible.entry.recordBytes)
      return cursor.rowsWanted > 0
    }
    cursor.unread = found[...]
    scanned(&cursor, end, visits: visits)
  }

  private func scanKeys(_ cursor: inout RangeCursor, visits: Int, bytes: Int) {
    guard let bounds = cursor.rest else { return }
    let before = cursor.rowBytes
    let end = index.scan(bounds, at: cursor.revision, visitsMax: visits) { visible in
      if cursor.countKey() { withRow(visible, keysOnly: true) { cursor.add($0) } }
      return cursor.rowsWanted > 0 && cursor.rowBytes - before < bytes
    }
    scanned(&cursor, end, visits: visits)
  }

  private func scanned(_ cursor: inout RangeCursor, _ end: KeyIndex.ScanEnd, visits: Int) {
    var end = end
    // Beyond the limit, the keys only have to be counted, which is about eight visits for a leaf.
    if case .paused(let next) = end, !cursor.countIsKnown, cursor.hasFoundAll,
      var rest = cursor.rest
    {
      rest.start = next
      let counted = index.count(rest, at: cursor.revision, leavesMax: visits / 8)
      cursor.addToCount(counted.count)
      end = counted.end
    }
    if case .paused(let next) = end, !cursor.hasAll {
      cursor.rest?.start = next
    } else {
      cursor.endScan()
    }
  }

  private func scanToSort(_ cursor: inout RangeCursor, visits: Int, bytes: Int) {
    // Move the sorter out of the cursor, to avoid copy-on-write when a row is added.
    guard let bounds = cursor.rest, var sorter = cursor.sorter.take() else { return }
    var kept = 0
    let end = index.scan(bounds, at: cursor.revision, visitsMax: visits) { visible in
      kept += offer(visible, keysOnly: cursor.keysOnly, to: &sorter)
      cursor.addToCount()
      return kept < bytes
    }
    cursor.sorter = sorter
    scanned(&cursor, end, visits: visits)
  }

  private func offer(_ visible: VisibleKey, keysOnly: Bool, to sorter: inout RowSorter) -> Int {
    let revision = visible.mark.revision
    guard sorter.needsRecord, !visible.isLatest || sorter.target == .value else {
      return sorter.offer(
        revision, created: visible.entry.created, version: visible.entry.version, value: nil,
        encoded: { keysOnly ? visible.keyRow : nil })
    }
    return store.withRecord(at: revision) { record in
      let fields = StoredKeyValue(trusted: record)
      let value = UnsafeRawBufferPointer(rebasing: record[fields.value])
      return sorter.offer(
        revision, created: fields.createRevision, version: fields.version,
        value: sorter.target == .value ? value : nil)
    }
  }

  /// Sorts the selected rows, and then reads their records.
  private func collect(_ cursor: inout RangeCursor, visits: Int, bytes: Int) {
    guard var sorter = cursor.sorter.take() else { return }
    let before = cursor.rows.byteCount
    var isDone = false
    if sorter.arrange(visits) {
      var left = visits - cursor.unread.count
      while left > 0, cursor.rows.byteCount - before < bytes {
        guard let row = sorter.next() else {
          isDone = true
          break
        }
        if !row.encoded.isEmpty {
          row.encoded.withUnsafeBytes { cursor.add(RecordParts(head: $0)) }
        } else if cursor.keysOnly {
          withKeyRow(at: row.revision) { cursor.add($0) }
        } else {
          cursor.unread.append(row.revision)
        }
        left -= 1
      }
    }
    cursor.sorter = sorter
    if isDone { cursor.endSorting() }
    readRecords(&cursor, visits: visits, bytes: bytes)
  }
}

extension VisibleKey {
  /// The row without its value, if the index has all of it. The index has no lease IDs.
  fileprivate var keyRow: Bytes? {
    guard isLatest, !mark.isLeased else { return nil }
    return StoredKeyValue.encode(
      key: key, createRevision: entry.created, modRevision: mark.main, version: entry.version)
  }
}

extension KeyRange {
  public init(_ request: RangeOperation) {
    self.init(key: Bytes(request.key), rangeEnd: Bytes(request.rangeEnd))
  }

  public init(_ request: Etcdserverpb_DeleteRangeRequest) {
    self.init(key: Bytes(request.key), rangeEnd: Bytes(request.rangeEnd))
  }
}
