import ApusBase

extension ReadView {
  /// etcd's Maintenance.Hash: CRC-32C over the names, keys and values of all tables, without the
  /// applied index, its term, the storage version, and what only this member has. Reads the whole file: any thread with a view.
  public func hashBackend(progress: ReadProgress? = nil) throws(BackendError) -> UInt32 {
    let ignored = [
      BackendKey.consistentIndex, BackendKey.term, BackendKey.storageVersion,
      BackendKey.compactionHash, BackendKey.walTie, BackendKey.lineage,
    ]
    var crc: UInt32 = 0
    for bucket in BackendBucket.allCases {
      crc = CRC32C.extend(crc, bucket.nameBytes)
      try scan(bucket) { key, value in
        if bucket == .meta, ignored.contains(Bytes(key)) { return true }
        crc = CRC32C.extend(CRC32C.extend(crc, key), value)
        progress?(key.count + value.count)
        return true
      }
    }
    return crc
  }
}

extension Backend {
  /// `ReadView.hashBackend` of the last commit.
  public func hashBackend() throws(BackendError) -> UInt32 {
    let job = LongJob(.hash, .init("hashing the database"), total: sizeInUseBytes)
    defer { job.end() }
    return try makeReadView().hashBackend { job.advance(by: $0) }
  }
}
