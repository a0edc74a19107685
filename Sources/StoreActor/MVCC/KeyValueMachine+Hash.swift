public import ApusBase
public import ApusStorage

/// The checksum of a store's history, comparable between members with equal `compactRevision`.
public struct KeyValueHash: Equatable, Sendable {
  public let hash: UInt32
  public let revision: Int64
  public let compactRevision: Int64

  public init(hash: UInt32, revision: Int64, compactRevision: Int64) {
    self.hash = hash
    self.revision = revision
    self.compactRevision = compactRevision
  }
}

/// A hash that is under way, resumable between applies.
public struct HashCursor: Sendable {
  public let revision: Int64
  public fileprivate(set) var compactRevision: Int64
  /// How many records have been read.
  fileprivate(set) var visited = 0
  fileprivate var crc: UInt32
  fileprivate var next: Revision?
  /// Records at or below the compact revision count if they are their key's newest as of this.
  fileprivate var keepRevision: Int64
  /// Whether this is a compaction's hash, which covers the history before its records are removed.
  fileprivate var isOfCompaction = false
  /// Such a hash first collects the old records that do not count, in one pass through the index,
  /// because a search for each record's key would cost several cache misses. Other hashes must
  /// search, since a compaction under way leaves records that the index has forgotten.
  fileprivate var superseded = UnneededRecords()
  /// Where that pass continues.
  fileprivate var nextKey: Bytes?

  /// Compactions are frequent, so they rely on the checksums of long values, which the scrubber verifies.
  fileprivate var part: RecordPart { isOfCompaction ? .stored : .whole }

  /// The value of `next` when ``takeLoad(records:)`` was last called.
  fileprivate var loaded: Revision?

  /// What a reader should load before the next `records` are hashed; nil if that was asked for.
  mutating func takeLoad(records: Int) -> ReaderJob? {
    guard let next, exchange(&loaded, with: next) != next else { return nil }
    return .loadHistory(from: next, records: records, bytes: records << 11, reading: part)
  }

  /// The result, once complete.
  public var result: KeyValueHash? {
    guard next == nil else { return nil }
    return KeyValueHash(hash: crc, revision: revision, compactRevision: compactRevision)
  }
}

extension LongJob {
  /// The job of a ``HashCursor`` over the records of `backend`.
  public static func hashingHistory(of backend: Backend) -> LongJob {
    LongJob(.hash, Phase("hashing the history", unit: "records"), total: backend.recordCount)
  }
}

extension KeyValueMachine {
  /// The hash of all records up to `revision`, computed in one call. See ``beginHash(_:)``.
  public func hashKV(_ revision: Int64, job: LongJob? = nil) throws(KVError) -> KeyValueHash {
    var cursor = try beginHash(revision)
    while true {
      if try advance(&cursor, records: 1 << 16), let result = cursor.result { return result }
      job?.advance(to: cursor.visited)
    }
  }

  /// Begins the hash that etcd's HashKV gives: CRC-32C over the bucket's name and every record up to
  /// `revision` with its key, except what compaction drops and tombstones at the compact revision.
  ///
  /// How far physical compaction has got makes no difference.
  /// - Parameter revision: 0 means the current one.
  /// - Throws: `compacted` or `futureRevision`.
  public func beginHash(_ revision: Int64) throws(KVError) -> HashCursor {
    if revision > 0 && revision < compactRevision { throw .compacted }
    if revision > currentRevision { throw .futureRevision }
    let revision = revision <= 0 ? currentRevision : revision
    return startedHash(revision)
  }

  private func startedHash(_ revision: Int64) -> HashCursor {
    // etcd hashes the old records that a compaction at the hashed revision would keep. If that set
    // is empty, it filters nothing, and so hashes all records that survived the real compaction.
    let keepsAny = index.scan(KeyBounds(.from([])), at: revision, visitsMax: .max) { _ in false }
    return HashCursor(
      revision: revision, compactRevision: compactRevision,
      crc: CRC32C.extend(0, Bytes("key".utf8)), next: Revision(main: 0),
      keepRevision: keepsAny == .done ? compactRevision : revision)
  }

  /// Begins the hash that etcd stores for the newest compaction. It covers the records up to that
  /// compaction's revision that the previous compaction has left.
  ///
  /// It must be complete before the first ``compactionStep(keys:marks:drops:)`` of that compaction.
  /// - Parameter previous: the revision of the previous compaction, which must have finished.
  public func beginCompactionHash(after previous: Int64) -> HashCursor {
    var cursor = startedHash(compactRevision)
    cursor.compactRevision = previous
    cursor.isOfCompaction = true
    cursor.nextKey = []
    if cursor.keepRevision != cursor.revision {
      // A compaction keeps a tombstone at its own revision, so the kept set is then not empty.
      let last = Revision(main: cursor.revision, sub: .max)
      var keepsTombstone = false
      store.forEachRecord(from: Revision(main: cursor.revision), through: last, reading: .length) {
        _, isTombstone, _ in
        keepsTombstone = keepsTombstone || isTombstone
        return !keepsTombstone
      }
      cursor.keepRevision = keepsTombstone ? cursor.revision : previous
    }
    return cursor
  }

  /// Hashes on for about `records` records; a long one counts once more for each 2 KiB. Starts over if the store was compacted meanwhile.
  ///
  /// - Returns: whether the hash is complete.
  /// - Throws: `compacted` when compaction has passed the revision; `damagedValue`.
  public func advance(_ cursor: inout HashCursor, records: Int) throws(KVError) -> Bool {
    if cursor.compactRevision != compactRevision, !cursor.isOfCompaction {
      if cursor.revision < compactRevision { throw .compacted }
      cursor = startedHash(cursor.revision)
    }
    guard let first = cursor.next else { return true }
    if let key = cursor.nextKey {
      // A record takes about as long as ten keys.
      cursor.nextKey = index.findSuperseded(
        through: cursor.compactRevision, at: cursor.keepRevision, from: key,
        keys: min(records, .max / 10) * 10
      ) { cursor.superseded.add($0) }
      guard cursor.nextKey == nil else { return false }
    }
    let damagedReads = store.damagedReads
    var crc = cursor.crc
    var left = records
    var visited = 0
    var next: Revision?
    let last = Revision(main: cursor.revision, sub: .max)
    store.forEachRecord(from: first, through: last, reading: cursor.part) {
      revision, isTombstone, bytes in
      guard left > 0 else {
        next = revision
        return false
      }
      left -= 1 + bytes.count >> 11
      visited += 1
      let record = StoredRecord(bytes)
      if counts(revision, isTombstone, record.fields, &cursor) {
        crc = record.extend(Self.extend(crc, revision, isTombstone))
      }
      return true
    }
    guard store.damagedReads == damagedReads else { throw .damagedValue }
    cursor.crc = crc
    cursor.visited += visited
    cursor.next = next
    return next == nil
  }

  private func counts(
    _ revision: Revision, _ isTombstone: Bool, _ record: UnsafeRawBufferPointer,
    _ cursor: inout HashCursor
  ) -> Bool {
    guard revision.main <= cursor.compactRevision else { return true }
    // A tombstone below the limit is dropped; one at the limit is kept by newer etcd only.
    if isTombstone { return false }
    if cursor.isOfCompaction {
      while let old = cursor.superseded.popFirst(through: revision) {
        if old.revision == revision { return false }
      }
      return true
    }
    let fields = StoredKeyValue(trusted: record)
    let key = UnsafeRawBufferPointer(rebasing: record[fields.key])
    return index.newestMark(of: key, at: cursor.keepRevision).revision == revision
  }

  /// Adds a record's key as etcd stores it: main and sub big-endian, `_` between, `t` if a tombstone.
  private static func extend(_ crc: UInt32, _ revision: Revision, _ isTombstone: Bool) -> UInt32 {
    withUnsafeTemporaryAllocation(byteCount: 18, alignment: 8) { key in
      key.storeBytes(of: revision.main.bigEndian, as: Int64.self)
      key[8] = UInt8(ascii: "_")
      key.storeBytes(of: revision.sub.bigEndian, toByteOffset: 9, as: Int64.self)
      key[17] = UInt8(ascii: "t")
      return CRC32C.extend(crc, UnsafeRawBufferPointer(rebasing: key[..<(isTombstone ? 18 : 17)]))
    }
  }
}
