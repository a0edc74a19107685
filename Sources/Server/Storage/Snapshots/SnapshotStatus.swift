import ApusBase

/// What etcd's tools tell of a snapshot file (`snapshot status`).
public struct SnapshotStatus: Equatable, Sendable {
  /// CRC-32C over the names, keys and values of all buckets.
  public private(set) var hash: UInt32 = 0
  public private(set) var revision: Int64 = 0
  /// Keys that the newest revision has.
  public private(set) var keyCount = 0
  public private(set) var byteCount = 0
  /// `X.Y.Z`; empty in files of servers before 3.6.
  public private(set) var storageVersion = ""

  /// Reads the whole file, and checks it: its SHA-256 if it has one, its pages, and the records of keys.
  public init(path: String, progress: ReadProgress? = nil) throws(BackendError) {
    _ = try SnapshotFile.verifyHash(path, progress: progress)
    let reader = try BoltReader(path: path, progress: progress)
    try reader.verifyChecksum()
    byteCount = reader.contentBytes
    var liveKeys: Set<Bytes> = []
    for (name, bucket) in try reader.buckets(in: reader.root) {
      let table = BackendBucket.allCases.first { $0.nameBytes == name }
      var crc = CRC32C.extend(hash, name)
      var problem: BoltProblem?
      try reader.scan(bucket) { key, value in
        crc = CRC32C.extend(CRC32C.extend(crc, key), value)
        switch table {
        case .key: problem = note(key, value, &liveKeys)
        case .meta where Bytes(key) == BackendKey.storageVersion:
          storageVersion = String(decoding: value, as: UTF8.self)
        default: break
        }
        return problem == nil
      }
      if let problem { throw .badSnapshot(file: path, problem: problem) }
      hash = crc
    }
    keyCount = liveKeys.count
  }

  private mutating func note(
    _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, _ liveKeys: inout Set<Bytes>
  ) -> BoltProblem? {
    guard let (revision, isTombstone) = RevisionKey.parse(key) else {
      return .badEntry(bucket: "key", reason: "a key that is not a revision")
    }
    guard let fields = try? StoredKeyValue(parsing: value) else {
      return .badEntry(bucket: "key", reason: "the record of revision \(revision) is unreadable")
    }
    self.revision = revision.main
    let name = Bytes(value[fields.key])
    if isTombstone { liveKeys.remove(name) } else { liveKeys.insert(name) }
    return nil
  }
}
