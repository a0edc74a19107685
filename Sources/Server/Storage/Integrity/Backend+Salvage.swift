import ApusBase

extension Backend {
  /// Makes a new store in `directory` from everything that is readable in a damaged one.
  ///
  /// A put whose value is lost becomes a deletion, because leaving it out would bring back the key's
  /// previous value. The new store's consistent index is 0 if that of the damaged one is lost.
  public static func salvage(
    _ damaged: ReadableRecords, into directory: String, progress: ReadProgress? = nil,
    lost: @escaping (StoreLoss) -> Void
  ) throws(BackendError) -> Backend {
    var options = BackendOptions(noSync: true)
    options.sharesFiles = false
    let backend = try open(directory: directory, options: options)
    var batch = WriteBatch()
    var position: Progress = (0, 0)
    func note(_ loss: StoreLoss) {
      if case .value(let key, let revision, _) = loss {
        batch.putRecord(revision, isTombstone: true, StoredKeyValue.encodeTombstone(key: key))
      }
      lost(loss)
    }
    try damaged.scan(progress: progress, lost: note) { (table, key, value) throws(BackendError) in
      if table == .key, let (revision, isTombstone) = RevisionKey.parse(key) {
        batch.putRecord(revision, isTombstone: isTombstone, Bytes(value))
      } else if table == .meta, Bytes(key) == BackendKey.consistentIndex {
        position.consistentIndex = UInt64(bigEndianBytes: value) ?? 0
      } else if table == .meta, Bytes(key) == BackendKey.term {
        position.term = UInt64(bigEndianBytes: value) ?? 0
      } else {
        batch.put(table, Bytes(key), Bytes(value))
      }
      guard batch.byteCount >= copySliceBytes else { return }
      try backend.commit(batch, consistentIndex: 0, term: 0)
      batch = WriteBatch()
    }
    try backend.commit(batch, consistentIndex: position.consistentIndex, term: position.term)
    return backend
  }
}
