import ApusBase

/// The layout of the records in a store's LMDB database.
public enum StoreFormat: UInt32, Sendable {
  /// Formats 1 and 2, of which the first is a subset of the second.
  case withoutChecksums = 2
  case withChecksums = 3

  public static let current = StoreFormat.withChecksums
}

/// How many records each table has, and a digest of them. It is written with every transaction.
///
/// A record's checksum cannot show that the record is missing, or that it is an older version from a
/// page whose last write was lost. The summary shows both. Its presence marks a store as format 3.
struct StoreSummary: Equatable {
  /// Its key in LMDB's directory of tables. Every commit rewrites that page anyway.
  static let key = Bytes("summary".utf8)

  struct Table: Equatable {
    var count: UInt64 = 0
    /// The sum of the records' digests, which needs no particular order to be kept up to date.
    var digest: UInt64 = 0
  }

  private var tables = [Table](repeating: Table(), count: BackendBucket.allCases.count)

  init() {}

  subscript(bucket: BackendBucket) -> Table { tables[Int(bucket.rawValue)] }

  /// What a record adds to its table's digest.
  ///
  /// In the `key` table that depends on the revision alone: these records never change, and a
  /// compaction must be able to remove one whose content is damaged.
  /// - Parameter stored: is not called for the `key` table.
  static func digest<Failure>(
    _ bucket: BackendBucket, _ checksum: RecordChecksum,
    stored: () throws(Failure) -> UInt32?
  ) throws(Failure) -> UInt32 {
    bucket == .key ? checksum.seed : try stored() ?? 0
  }

  mutating func add(_ digest: UInt32, to bucket: BackendBucket) {
    tables[Int(bucket.rawValue)].count &+= 1
    tables[Int(bucket.rawValue)].digest &+= UInt64(digest)
  }

  mutating func remove(_ digest: UInt32, from bucket: BackendBucket) {
    tables[Int(bucket.rawValue)].count &-= 1
    tables[Int(bucket.rawValue)].digest &-= UInt64(digest)
  }

  /// How a table differs from what this summary says was written; nil if it does not.
  func difference(in bucket: BackendBucket, from found: Table) -> String? {
    let written = self[bucket]
    guard found != written else { return nil }
    return found.count == written.count
      ? "table \(bucket.name) has other records than were written"
      : "table \(bucket.name) has \(found.count) records, but \(written.count) were written"
  }

  // MARK: - Encoding

  var encoded: Bytes {
    var bytes: Bytes = []
    bytes.appendLittleEndian(StoreFormat.current.rawValue)
    for table in tables {
      bytes.appendLittleEndian(table.count)
      bytes.appendLittleEndian(table.digest)
    }
    bytes.appendLittleEndian(CRC32C.extend(0, bytes))
    return bytes
  }

  /// - Parameter file: for errors.
  init(decoding bytes: UnsafeRawBufferPointer, file: String) throws(BackendError) {
    let covered = UnsafeRawBufferPointer(rebasing: bytes.dropLast(4))
    guard covered.count >= 4,
      CRC32C.extend(0, covered) == bytes.littleEndian(UInt32.self, at: covered.count)
    else { throw .corrupted(file: file, detail: "wrong checksum of the summary of the tables") }
    let format = covered.littleEndian(UInt32.self, at: 0)
    guard format == StoreFormat.current.rawValue, covered.count == 4 + 16 * tables.count else {
      throw .newerFormat(file: file, format: format)
    }
    for index in tables.indices {
      tables[index] = Table(
        count: covered.littleEndian(UInt64.self, at: 4 + 16 * index),
        digest: covered.littleEndian(UInt64.self, at: 12 + 16 * index))
    }
  }
}
