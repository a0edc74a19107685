import ApusBase

/// A store's newest compaction, as etcd would finish it on an export.
///
/// If the compacted revision has deleted a key and written it again, etcd keeps the deletion and
/// drops the value (etcd#22376, `doCompact` in server/storage/mvcc/key_index.go). So an export must
/// hold only the newest record of such a key.
struct ScheduledCompaction {
  private let view: ReadView
  private let overrides: SnapshotOverrides
  /// 0 if the store has never been compacted.
  private(set) var revision: Int64 = 0

  init(_ view: ReadView, _ overrides: SnapshotOverrides) throws(BackendError) {
    self.view = view
    self.overrides = overrides
    let key = BackendKey.scheduledCompactRevision
    var found: Int64?
    try scan(.meta, from: key, to: key + [0], reading: .whole) {
      found = RevisionKey.parse($1)?.revision.main
    }
    revision = found ?? 0
  }

  /// Whether the revision has changed a key twice. If the store has already removed the first
  /// change, a gap in the numbers of the changes shows that.
  func changesKeyTwice() throws(BackendError) -> Bool {
    var (count, expected) = (0, 0)
    try scanRecords(from: revision) { record, _, _ in
      (count, expected) = (count + 1, Int(record.sub) + 1)
    }
    return count < expected ? true : try !recreatedKeys().isEmpty
  }

  fileprivate func supersededRecordsOfRecreatedKeys() throws(BackendError) -> [Bytes] {
    let keys = try recreatedKeys()
    guard !keys.isEmpty else { return [] }
    var (newest, superseded) = ([Bytes: Bytes](), [Bytes]())
    try scanRecords(from: 0) { record, isTombstone, key in
      guard keys.contains(key) else { return }
      let name = RevisionKey.bytes(record, isTombstone: isTombstone)
      if let older = newest.updateValue(name, forKey: key) { superseded.append(older) }
    }
    return superseded
  }

  /// Takes two passes, because a revision has few puts, but may have millions of deletions.
  private func recreatedKeys() throws(BackendError) -> Set<Bytes> {
    var (written, recreated) = (Set<Bytes>(), Set<Bytes>())
    try scanRecords(from: revision) { _, isTombstone, key in
      if !isTombstone { written.insert(key) }
    }
    guard !written.isEmpty else { return [] }
    try scanRecords(from: revision) { _, isTombstone, key in
      if isTombstone, written.contains(key) { recreated.insert(key) }
    }
    return recreated
  }

  private func scanRecords(
    from first: Int64, _ body: (Revision, _ isTombstone: Bool, _ key: Bytes) -> Void
  ) throws(BackendError) {
    let (start, end) = (Revision(main: first), Revision(main: revision &+ 1))
    try scan(.key, from: RevisionKey.bytes(start), to: RevisionKey.bytes(end), reading: .edges) {
      guard let name = RevisionKey.parse($0), let fields = try? StoredKeyValue(parsing: $1) else {
        return
      }
      body(name.revision, name.isTombstone, Bytes($1[fields.key]))
    }
  }

  private func scan(
    _ bucket: BackendBucket, from start: Bytes, to end: Bytes, reading part: RecordPart,
    _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Void
  ) throws(BackendError) {
    var merger = overrides.merger(bucket, from: start)
    try view.scan(bucket, from: start, to: end, reading: part) {
      (key, value) throws(BackendError) in
      try merger.pass(key, value) { body($0, $1) }
      return true
    }
    try merger.finish { if $0.lexicographicallyPrecedes(end) { body($0, $1) } }
  }
}

extension SnapshotOverrides {
  /// Carries out the part of an unfinished compaction that etcd would get wrong.
  public mutating func compactRecreatedKeys(in view: ReadView) throws(BackendError) {
    for record in try ScheduledCompaction(view, self).supersededRecordsOfRecreatedKeys() {
      remove(.key, record)
    }
  }
}
