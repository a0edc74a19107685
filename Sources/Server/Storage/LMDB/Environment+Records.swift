import ApusBase
import CApusLMDB

// The one place where records get their checksums, are verified, and are counted in the summary.

extension Environment {
  /// LMDB's directory of tables (MAIN_DBI).
  private static let directoryTable: MDB_dbi = 1

  // MARK: - Reading

  /// The verified record at a stored key.
  func get(
    _ txn: OpaquePointer, _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer
  ) throws(BackendError) -> UnsafeRawBufferPointer? {
    guard let stored = try getStored(txn, bucket, key) else { return nil }
    return try payload(of: (key, stored), in: bucket)
  }

  private func getStored(
    _ txn: OpaquePointer, _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer
  ) throws(BackendError) -> UnsafeRawBufferPointer? {
    var (key, value) = (MDB_val(key), MDB_val())
    let code = apus_guarded_get(MappedFaults.slot, txn, table(bucket), &key, &value)
    if code == MDB_NOTFOUND { return nil }
    try check(code, "read")
    return value.buffer
  }

  /// A verified record of any table, without its checksums.
  func payload(
    of entry: TableCursor.Entry, in bucket: BackendBucket
  ) throws(BackendError) -> UnsafeRawBufferPointer {
    guard format == .withChecksums else { return entry.value }
    let checksum = RecordChecksum(bucket, key: entry.key)
    guard checksum.isIntact(entry.value) else {
      throw damaged("wrong checksum of a record in table \(bucket.name)")
    }
    return checksum.payload(of: entry.value)
  }

  /// A record of the `key` table with verified fields, without its checksums.
  ///
  /// - Parameter readsValue: false spares the pages of a long value within the record.
  @inline(__always)
  func record(
    _ entry: TableCursor.Entry, readsValue: Bool
  ) throws(BackendError) -> (payload: UnsafeRawBufferPointer, isValueDamaged: Bool) {
    guard format == .withChecksums else { return (entry.value, false) }
    let checksum = RecordChecksum(.key, key: entry.key)
    let verdict = checksum.verify(
      entry.value, skipsValue: !readsValue && entry.value.count >= EdgeReadAhead.longBytes)
    guard verdict != .damaged else { throw damaged("wrong checksum of \(entry.key.recordName)") }
    return (checksum.payload(of: entry.value), verdict == .damagedValue)
  }

  /// For a record of the `key` table that is removed or replaced, and so may be damaged.
  func unverifiedPayload(of entry: TableCursor.Entry) -> UnsafeRawBufferPointer {
    guard format == .withChecksums else { return entry.value }
    return RecordChecksum(.key, key: entry.key).payload(of: entry.value)
  }

  // MARK: - Writing

  /// - Parameter append: the key is greater than all others of the table.
  func putStored(
    _ txn: OpaquePointer, _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer,
    _ payload: UnsafeRawBufferPointer, append: Bool = false
  ) throws(BackendError) {
    guard format == .withChecksums else {
      return try reserve(txn, bucket, key, payload.count, append: append).copyMemory(from: payload)
    }
    if !append, let old = try getStored(txn, bucket, key) { try uncount((key, old), in: bucket) }
    let checksum = RecordChecksum(bucket, key: key)
    let stored = try reserve(
      txn, bucket, key, payload.count + checksum.trailerBytes, append: append)
    checksum.seal(payload, into: stored)
    count(UnsafeRawBufferPointer(stored), checksum, in: bucket)
  }

  /// Appends an entry of another file. It keeps its checksums, so that damage stays detectable.
  func copyStored(
    _ txn: OpaquePointer, _ bucket: BackendBucket, _ entry: TableCursor.Entry,
    from source: Environment
  ) throws(BackendError) {
    guard source.format == .withChecksums else {
      return try putStored(txn, bucket, entry.key, entry.value, append: true)
    }
    precondition(format == .withChecksums, "a store never goes back to an older format")
    try reserve(txn, bucket, entry.key, entry.value.count, append: true)
      .copyMemory(from: entry.value)
    count(entry.value, RecordChecksum(bucket, key: entry.key), in: bucket)
  }

  /// Throws unless this file has received every record that was written to a table of `source`.
  func requireCopied(_ bucket: BackendBucket, of source: PinnedTransaction) throws(BackendError) {
    let written = try source.environment.summary(source.txn)
    if let difference = written?.difference(in: bucket, from: writtenSummary[bucket]) {
      throw source.environment.damaged(difference)
    }
  }

  func deleteStored(
    _ txn: OpaquePointer, _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer
  ) throws(BackendError) {
    let cursor = try TableCursor(self, txn, bucket)
    guard let old = try cursor.find(key) else { return }
    try uncount(old, in: bucket)
    try cursor.delete()
  }

  /// Space for a value, to be filled before the transaction's next change.
  ///
  /// Records enter `key` in revision order, so they can be appended, which fills the pages. A
  /// compaction removes them in that order too, so whole pages become free and the file does not grow.
  private func reserve(
    _ txn: OpaquePointer, _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ count: Int,
    append: Bool
  ) throws(BackendError) -> UnsafeMutableRawBufferPointer {
    var (key, value) = (MDB_val(key), MDB_val(mv_size: count, mv_data: nil))
    let flags = UInt32(MDB_RESERVE | (append ? MDB_APPEND : 0))
    try check(apus_guarded_put(MappedFaults.slot, txn, table(bucket), &key, &value, flags), "write")
    return UnsafeMutableRawBufferPointer(start: value.mv_data, count: count)
  }

  /// Releases that know only formats 1 and 2 refuse a store whose consistent index does not have
  /// eight bytes. With its checksum it has twelve, so even an empty store gets one.
  func keepOlderReleasesOut() throws(BackendError) {
    guard format == .withChecksums else { return }
    try write { (txn) throws(BackendError) in
      let index = try BackendKey.consistentIndex.withBuffer { (key) throws(BackendError) in
        try getStored(txn, .meta, key)
      }
      if index == nil { try putNumber(txn, BackendKey.consistentIndex, 0) }
    }
  }

  // MARK: - The summary

  private func count(
    _ stored: UnsafeRawBufferPointer, _ checksum: RecordChecksum, in bucket: BackendBucket
  ) {
    let digest = StoreSummary.digest(bucket, checksum) { checksum.storedChecksum(of: stored) }
    writtenSummary.add(digest, to: bucket)
  }

  /// Takes a record that is about to be removed or replaced out of the summary.
  func uncount(_ entry: TableCursor.Entry, in bucket: BackendBucket) throws(BackendError) {
    guard format == .withChecksums else { return }
    let checksum = RecordChecksum(bucket, key: entry.key)
    let digest = try StoreSummary.digest(bucket, checksum) { () throws(BackendError) in
      _ = try payload(of: entry, in: bucket)
      return checksum.storedChecksum(of: entry.value)
    }
    writtenSummary.remove(digest, from: bucket)
  }

  /// Nil in the formats without checksums.
  func summary(_ txn: OpaquePointer) throws(BackendError) -> StoreSummary? {
    guard format == .withChecksums else { return nil }
    var value = MDB_val()
    let code = Self.getSummary(&value, txn)
    if code != MDB_NOTFOUND { try check(code, "read") }
    guard let summary = try? StoreSummary(decoding: value.buffer, file: path) else {
      throw damaged("the summary of the tables is missing or has a wrong checksum")
    }
    return summary
  }

  /// Before each commit. A transaction that has changed no record stays empty.
  func writeSummary(_ txn: OpaquePointer) throws(BackendError) {
    guard let before = try summary(txn), before != writtenSummary else { return }
    try check(Self.putSummary(writtenSummary, txn), "write")
  }

  /// - Returns: LMDB's code.
  static func getSummary(_ value: inout MDB_val, _ txn: OpaquePointer) -> Int32 {
    StoreSummary.key.withUnsafeBytes {
      var key = MDB_val($0)
      return apus_guarded_get(MappedFaults.slot, txn, directoryTable, &key, &value)
    }
  }

  /// - Returns: LMDB's code.
  static func putSummary(_ summary: StoreSummary, _ txn: OpaquePointer) -> Int32 {
    StoreSummary.key.withUnsafeBytes { key in
      summary.encoded.withUnsafeBytes { value in
        var (key, value) = (MDB_val(key), MDB_val(value))
        return apus_guarded_put(MappedFaults.slot, txn, directoryTable, &key, &value, 0)
      }
    }
  }
}

extension UnsafeRawBufferPointer {
  /// What errors call the record with this key of the `key` table.
  var recordName: String {
    RevisionKey.parse(self).map { "the record of revision \($0.revision.main)" } ?? "a record"
  }
}
