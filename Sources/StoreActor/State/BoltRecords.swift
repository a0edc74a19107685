public import ApusBase
public import ApusStorage

/// The records of a read-only bbolt file, for sequential scans. Looking up a single record is slow,
/// because it scans from the beginning.
public struct BoltRecords: RecordStore {
  private let reader: BoltReader
  private let keys: BoltReader.Bucket
  private let failed: @Sendable (BackendError) -> Never
  /// -1 if there was none.
  public private(set) var finishedCompactRevision: Int64 = -1
  public private(set) var scheduledCompactRevision: Int64 = -1

  public init(
    path: String, progress: ReadProgress? = nil,
    failed: @escaping @Sendable (BackendError) -> Never
  ) throws(BackendError) {
    self.failed = failed
    reader = try BoltReader(path: path, progress: progress)
    let buckets = try reader.buckets(in: reader.root)
    func bucket(_ bucket: BackendBucket) throws(BackendError) -> BoltReader.Bucket {
      guard let found = buckets.first(where: { $0.name == bucket.nameBytes }) else {
        throw .badSnapshot(file: path, problem: .missingBucket("\(bucket.name)"))
      }
      return found.bucket
    }
    keys = try bucket(.key)
    var (finished, scheduled): (Int64, Int64) = (-1, -1)
    try reader.scan(try bucket(.meta)) { key, value in
      guard let (revision, _) = RevisionKey.parse(value) else { return true }
      switch Bytes(key) {
      case BackendKey.finishedCompactRevision: finished = revision.main
      case BackendKey.scheduledCompactRevision: scheduled = revision.main
      default: break
      }
      return true
    }
    (finishedCompactRevision, scheduledCompactRevision) = (finished, scheduled)
  }

  public func forEachRecord(
    from first: Revision, through last: Revision, reading part: RecordPart,
    _ body: (Revision, Bool, UnsafeRawBufferPointer) -> Bool
  ) {
    var unreadable = false
    do throws(BackendError) {
      try reader.scan(keys) { key, record in
        guard let (revision, isTombstone) = RevisionKey.parse(key) else {
          unreadable = true
          return false
        }
        if revision < first { return true }
        return revision <= last && body(revision, isTombstone, record)
      }
    } catch {
      failed(error)
    }
    if unreadable {
      failed(
        .badSnapshot(
          file: reader.path,
          problem: .badEntry(bucket: "key", reason: "a key that is not a revision")))
    }
  }

  public func withRecord<Result>(
    at revision: Revision, _ body: (UnsafeRawBufferPointer) -> Result
  ) -> Result {
    var result: Result?
    forEachRecord(from: revision, through: revision, reading: .whole) { _, _, record in
      result = body(record)
      return false
    }
    guard let result else { preconditionFailure("no record at \(revision)") }
    return result
  }

  public func record(at revision: Revision) -> Bytes { withRecord(at: revision) { Bytes($0) } }

  public mutating func append(_ revision: Revision, isTombstone: Bool, record: Bytes) {
    preconditionFailure("a snapshot is not written to")
  }

  public mutating func remove(_ revision: Revision, isTombstone: Bool) {
    preconditionFailure("a snapshot is not written to")
  }
}
