import ApusBase

/// The store's tables as a ``PageWalk`` finds them, compared with the store's summary.
struct TableWalk {
  let pages: PageWalk
  let format: StoreFormat
  private let tables: [BackendBucket: PageWalk.Table]
  /// Nil if the store has no summary, or a damaged one.
  private let written: StoreSummary?
  private var found = StoreSummary()
  private let report: (BackendError) throws(BackendError) -> Void

  /// Verifies the structure of an LMDB file, and that no table has lost or gained a record. After
  /// that LMDB can safely be used on it. Checksums of records are verified when they are read.
  static func check(path: String, progress: ReadProgress? = nil) throws(BackendError) {
    var walk = try TableWalk(path: path, progress: progress) { (damage) throws(BackendError) in
      throw damage
    }
    try walk.check { _ in }
  }

  /// Walks all tables and the free list, and compares the tables with the summary.
  mutating func check(_ visit: PageWalk.Visit) throws(BackendError) {
    for bucket in BackendBucket.allCases { try walk(bucket, visit) }
    try pages.checkFreeList()
    for bucket in BackendBucket.allCases { try compareWithSummary(bucket) }
  }

  /// - Parameter report: as for ``PageWalk``.
  init(
    path: String, progress: ReadProgress? = nil,
    report: @escaping (BackendError) throws(BackendError) -> Void
  ) throws(BackendError) {
    let pages = try PageWalk(path: path, progress: progress, report: report)
    var tables: [BackendBucket: PageWalk.Table] = [:]
    var written: StoreSummary?
    var entries = 0
    try pages.walk(pages.directory) { (entry) throws(BackendError) in
      entries += 1
      let name = Bytes(entry.key)
      try pages.withValue(of: entry) { (value) throws(BackendError) in
        if name == StoreSummary.key, !entry.isTable {
          written = try StoreSummary(decoding: value, file: path)
        } else if let bucket = BackendBucket.allCases.first(where: { $0.nameBytes == name }),
          entry.isTable, let table = PageWalk.Table(value)
        {
          tables[bucket] = table
        } else {
          throw .corrupted(file: path, detail: "the directory of tables has an invalid entry")
        }
      }
    }
    for bucket in BackendBucket.allCases where tables[bucket] == nil {
      try report(.corrupted(file: path, detail: "table \(bucket.name) is missing"))
    }
    // Only an intact directory of the older formats turns verification off.
    let isOld = entries == tables.count && entries == BackendBucket.allCases.count
    format = isOld ? .withoutChecksums : .withChecksums
    (self.pages, self.tables, self.written, self.report) = (pages, tables, written, report)
  }

  mutating func walk(_ bucket: BackendBucket, _ visit: PageWalk.Visit) throws(BackendError) {
    guard let table = tables[bucket] else { return }
    let pages = pages
    try pages.walk(table) { (entry) throws(BackendError) in
      guard !entry.isTable else {
        throw .corrupted(file: pages.path, detail: "table \(bucket.name) has an invalid entry")
      }
      try count(entry, in: bucket)
      try visit(entry)
    }
  }

  /// Counts a record as found.
  mutating func count(_ entry: PageWalk.Entry, in bucket: BackendBucket) throws(BackendError) {
    guard written != nil else { return }
    let checksum = RecordChecksum(bucket, key: entry.key)
    let digest = try StoreSummary.digest(bucket, checksum) { () throws(BackendError) in
      try pages.withValue(of: entry) { checksum.storedChecksum(of: $0) }
    }
    found.add(digest, to: bucket)
  }

  func compareWithSummary(_ bucket: BackendBucket) throws(BackendError) {
    guard let difference = written?.difference(in: bucket, from: found[bucket]) else { return }
    try report(.corrupted(file: pages.path, detail: difference))
  }
}
