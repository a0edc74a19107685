public import ApusBase
import Glibc

/// A record of the `key` table with its value, as one member sends it to another.
public struct RecordCopy: Equatable, Sendable {
  public let revision: Revision
  public let record: Bytes

  public init(revision: Revision, record: Bytes) {
    self.revision = revision
    self.record = record
  }
}

/// Reads intact records for other members, and decides which of their copies replace damaged ones.
///
/// A copy is accepted only if the damaged record's own checksum identifies it as what was written
/// here. So it does not matter whether the sender lags, has diverged, or has another history.
struct RecordMending {
  let environment: Environment
  /// A read transaction that the caller keeps open.
  let txn: OpaquePointer
  let files: ValueFiles

  /// Leaves out the records that are damaged or absent, and stops after about `bytesMax`.
  func copies(of revisions: [Revision], bytesMax: Int) throws(BackendError) -> [RecordCopy] {
    var copies: [RecordCopy] = []
    var joined = JoinedRecord()
    var bytes = 0
    for revision in revisions where bytes < bytesMax {
      guard let parts = try find(revision).flatMap(intactParts) else { continue }
      copies.append(RecordCopy(revision: revision, record: Bytes(joined.join(parts))))
      bytes += parts.byteCount
    }
    return copies
  }

  /// - Returns: the writes, and the revisions that are no longer damaged after them.
  func plan(_ copies: [RecordCopy]) throws(BackendError) -> (WriteBatch, sound: [Revision]) {
    var batch = WriteBatch()
    var sound: [Revision] = []
    for copy in copies {
      // A record that has been compacted meanwhile must not return.
      if let entry = try find(copy.revision), intactParts(of: entry) == nil {
        guard copy.record.withUnsafeBytes({ isOriginal($0, of: entry) }) else { continue }
        batch.putRecord(
          copy.revision, isTombstone: entry.key.count != RevisionKey.byteCount, copy.record)
      }
      sound.append(copy.revision)
    }
    return (batch, sound)
  }

  /// Writes the original bytes back over a damaged value in a WAL segment. The WAL has the same file
  /// under another name, and the member could not restart from it otherwise.
  ///
  /// Only bytes that were synced long ago are written, so appends to the segment may continue.
  func restoreInSegment(_ copy: RecordCopy) throws(BackendError) {
    guard let entry = try find(copy.revision), intactParts(of: entry) == nil,
      let place = SeparatedRecord(try environment.record(entry, readsValue: false).payload)?.place
    else { return }
    let segment = try files.file(of: place)
    try copy.record.withBuffer { (record) throws(BackendError) in
      guard segment.name.kind == .segment, isOriginal(record, of: entry),
        let value = SeparatedRecord.value(of: record, atLeast: 1)
      else { return }
      let file = try onDisk(File(segment.path, O_WRONLY))
      guard try onDisk(file.byteCount()) >= place.offset + value.count else { return }
      try onDisk(file.write(UnsafeRawBufferPointer(rebasing: record[value]), at: place.offset))
      try onDisk(file.syncData())
    }
  }

  /// Reads the whole table with its values.
  func damagedRevisions() throws(BackendError) -> [Revision] {
    let cursor = try TableCursor(environment, txn, .key)
    var damaged: [Revision] = []
    var next = try cursor.seek(Revision(main: 0))
    while let entry = next {
      if intactParts(of: entry) == nil {
        damaged.append(try environment.revision(of: entry.key).revision)
      }
      next = try cursor.nextOfMany()
    }
    return damaged
  }

  private func find(_ revision: Revision) throws(BackendError) -> TableCursor.Entry? {
    guard let entry = try TableCursor(environment, txn, .key).seek(revision),
      RevisionKey.parse(entry.key)?.revision == revision
    else { return nil }
    return entry
  }

  private func intactParts(of entry: TableCursor.Entry) -> RecordParts? {
    if environment.format == .withChecksums,
      RecordChecksum(.key, key: entry.key).verify(entry.value) != .intact
    {
      return nil
    }
    let payload = environment.unverifiedPayload(of: entry)
    guard let record = SeparatedRecord(payload) else { return RecordParts(head: payload) }
    return (try? files.value(at: record.place)).map(record.parts)
  }

  /// The damage is either in the stored bytes or in their checksum, so one of the two must match.
  /// The stored bytes of a separated record contain the checksum of its value.
  private func isOriginal(_ copy: UnsafeRawBufferPointer, of entry: TableCursor.Entry) -> Bool {
    let payload = environment.unverifiedPayload(of: entry)
    let checksum = RecordChecksum(.key, key: entry.key)
    func matches(_ candidate: UnsafeRawBufferPointer) -> Bool {
      guard candidate.count == payload.count else { return false }
      return candidate.compare(payload) == 0
        || CRC32C.extend(checksum.seed, candidate) == checksum.storedChecksum(of: entry.value)
    }
    guard (try? StoredKeyValue(parsing: copy)) != nil else { return false }
    return matches(copy)
      || SeparatedRecord.encode(copy, placedLike: payload)?.withUnsafeBytes(matches) == true
  }
}
