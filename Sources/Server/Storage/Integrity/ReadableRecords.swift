public import ApusBase

/// A part of a store that cannot be read.
public enum StoreLoss: Equatable, Sendable {
  /// The value of a put. Its key and revision are intact.
  case value(key: Bytes, Revision, BackendError)
  /// A record or a page, so it is unknown which keys are affected.
  case records(BackendError)
}

/// Reads everything that is intact in a store that is not open, however damaged the rest is.
///
/// It does not use LMDB, and changes no file.
public final class ReadableRecords {
  public typealias Visit = (
    _ table: BackendBucket, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) throws(BackendError) -> Void

  private let path: String
  private let owner: DirectoryLock?
  private let files: ValueFiles
  private var joined = JoinedRecord()

  /// - Throws: `directoryInUse` while a member runs.
  public convenience init(directory: String) throws(BackendError) {
    try self.init(directory, owner: DirectoryLock(directory: directory, isShared: true))
  }

  /// Reads all pages, records and values, and throws the first loss. It takes no lock, because the
  /// caller may hold a ``DamagedStore``.
  public static func verify(directory: String) throws(BackendError) {
    func fail(_ loss: StoreLoss) throws(BackendError) {
      switch loss {
      case .value(_, _, let error), .records(let error): throw error
      }
    }
    try ReadableRecords(directory, owner: nil).scan(lost: fail) { _, _, _ in }
  }

  private init(_ directory: String, owner: DirectoryLock?) throws(BackendError) {
    path = directory + "/" + StoreFile.data
    self.owner = owner
    files = try ValueDirectory(directory).files
  }

  /// Visits the verified records of some tables. They come in order, except for those that are found
  /// below a damaged page, which come last.
  ///
  /// - Throws: what `visit` or `lost` throws, or if nothing at all can be read.
  public func scan(
    _ tables: [BackendBucket] = BackendBucket.allCases, progress: ReadProgress? = nil,
    lost: @escaping (StoreLoss) throws(BackendError) -> Void, _ visit: Visit
  ) throws(BackendError) {
    var problems = 0
    var walk = try TableWalk(path: path, progress: progress) { (error) throws(BackendError) in
      guard error.isLoss else { throw error }
      problems += 1
      try lost(.records(error))
    }
    let (pages, format) = (walk.pages, walk.format)
    // All tables are walked, so that the pages that remain are those of damaged subtrees.
    for bucket in BackendBucket.allCases {
      try walk.walk(bucket) { (entry) throws(BackendError) in
        guard tables.contains(bucket) else { return }
        try pages.withValue(of: entry) { (stored) throws(BackendError) in
          try read((entry.key, stored), of: bucket, format, lost, visit)
        }
      }
    }
    let problemsOfTables = problems
    try pages.checkFreeList()
    // Without the free list, pages with outdated records cannot be told from those in use.
    if problemsOfTables > 0, problems == problemsOfTables, format == .withChecksums {
      try pages.walkUnreachedLeaves { (entry) throws(BackendError) in
        guard let stored = try? pages.withValue(of: entry, { Bytes($0) }) else { return }
        try stored.withBuffer { (stored) throws(BackendError) in
          let bucket = BackendBucket.allCases.first {
            RecordChecksum($0, key: entry.key).verify(stored) != .damaged
          }
          guard let bucket, !entry.isTable else { return }
          try walk.count(entry, in: bucket)
          if tables.contains(bucket) {
            try read((entry.key, stored), of: bucket, format, lost, visit)
          }
        }
      }
    }
    for bucket in tables { try walk.compareWithSummary(bucket) }
  }

  private func read(
    _ entry: TableCursor.Entry, of bucket: BackendBucket, _ format: StoreFormat,
    _ lost: (StoreLoss) throws(BackendError) -> Void, _ visit: Visit
  ) throws(BackendError) {
    let checksum = RecordChecksum(bucket, key: entry.key)
    let hasChecksums = format == .withChecksums
    let verdict = hasChecksums ? checksum.verify(entry.value) : .intact
    let payload = hasChecksums ? checksum.payload(of: entry.value) : entry.value
    let name = bucket == .key ? entry.key.recordName : "a record in table \(bucket.name)"
    func damage(_ detail: String) -> BackendError { .corrupted(file: path, detail: detail) }
    guard verdict != .damaged else {
      return try lost(.records(damage("wrong checksum of \(name)")))
    }
    guard bucket == .key else {
      guard
        let whole = LongKey.isLongForm(entry.key) ? LongKey.split(payload) : (entry.key, payload),
        (1...LongKey.keyBytesMax).contains(whole.0.count)
      else { return try lost(.records(damage("\(name) is invalid"))) }
      return try visit(bucket, whole.0, whole.1)
    }
    let separated = SeparatedRecord(payload)
    let fields = separated?.fields ?? payload
    guard let revision = RevisionKey.parse(entry.key)?.revision,
      let parsed = try? StoredKeyValue(parsing: fields), !parsed.key.isEmpty || fields.isEmpty
    else { return try lost(.records(damage("\(name) is invalid"))) }
    let record: UnsafeRawBufferPointer
    do throws(BackendError) {
      guard verdict == .intact else { throw damage("wrong checksum of the value of \(name)") }
      if let separated {
        record = joined.join(separated.parts(value: try files.value(at: separated.place)))
      } else {
        record = payload
      }
    } catch {
      return try lost(.value(key: Bytes(fields[parsed.key]), revision, error))
    }
    try visit(.key, entry.key, record)
  }
}

extension BackendError {
  /// Whether it says that stored bytes are wrong, absent or unreadable.
  public var isLoss: Bool {
    switch self {
    case .corrupted, .unreadable, .cutShort, .missing: true
    default: false
    }
  }
}
