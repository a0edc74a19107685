public import ApusBase
import ApusStorage

extension KeyValueMachine {
  /// Reads past changes for watchers that are behind, in order and in whole revisions.
  ///
  /// - Parameters:
  ///   - first: the revision to begin with.
  ///   - recordsMax: stops after the revision in which this many records have been read. At least
  ///     one revision is read.
  ///   - bytesMax: likewise, for the size of the records.
  ///   - kept: the oldest readable revision, if the owner holds a compaction up.
  ///   - matches: whether anybody wants changes of this key; the buffer is valid only in the call.
  ///   - changes: where matching changes are appended. One with a damaged value has no key-value.
  /// - Returns: the revision to go on with; `currentRevision + 1` when all has been read.
  /// - Throws: `compacted` when `first` is below the compact revision.
  public func changes(
    from first: Int64, recordsMax: Int, bytesMax: Int = .max, kept: Int64? = nil,
    matching matches: (UnsafeRawBufferPointer) -> Bool, into changes: inout [Change]
  ) throws(KVError) -> Int64 {
    if first < kept ?? compactRevision { throw .compacted }
    var read = 0
    var uncompacted = 0
    var bytes = 0
    var main: Int64 = 0
    var next = currentRevision + 1
    var found: [Change] = []
    var damagedReads = store.damagedReads
    let last = Revision(main: currentRevision, sub: .max)
    store.forEachRecord(from: Revision(main: first), through: last) {
      revision, isTombstone, record in
      if revision.main != main && main != 0 && (read >= recordsMax || bytes >= bytesMax) {
        next = revision.main
        return false
      }
      main = revision.main
      read += 1
      if main > compactRevision { uncompacted += 1 }
      bytes += record.count
      let fields = StoredKeyValue(trusted: record)
      let key = UnsafeRawBufferPointer(rebasing: record[fields.key])
      if store.damagedReads != damagedReads {
        damagedReads = store.damagedReads
        if matches(key) {
          found.append(Change(kind: .put, key: Bytes(key), revision: revision, keyValue: []))
        }
      } else if matches(key) {
        found.append(Self.change(revision, isTombstone, key: Bytes(key), record))
      }
      return true
    }
    // A damaged page can hide a record, and then there is no checksum that could fail.
    let scanned = min(max(first, compactRevision + 1), next)..<next
    if uncompacted != recordCounts.count(in: scanned) { store.lostRecord(in: scanned) }
    changes += found
    return max(next, first)
  }

  private static func change(
    _ revision: Revision, _ isTombstone: Bool, key: Bytes, _ record: UnsafeRawBufferPointer
  ) -> Change {
    Change(
      kind: isTombstone ? .delete : .put, key: key, revision: revision,
      keyValue: isTombstone
        ? StoredKeyValue.encodeDeletion(key: key, at: revision.main) : Bytes(record))
  }

  /// The key-value that a change at `revision` replaced, encoded; nil if there was none, or if that
  /// revision is compacted. Empty if its value is damaged.
  public func previousKeyValue(of key: Bytes, before revision: Int64, kept: Int64? = nil) -> Bytes?
  {
    guard let stored = previousRecord(of: key, before: revision, kept: kept) else { return nil }
    return (try? intact { store.copy(at: stored) }) ?? []
  }

  /// The size of that key-value, which the index knows.
  func previousByteCount(of key: Bytes, before revision: Int64, kept: Int64?) -> Int? {
    guard previousRecord(of: key, before: revision, kept: kept) != nil else { return nil }
    return index.bytesReplaced(of: key, at: Revision(main: revision))
  }

  @inline(__always)
  func previousRecord(of key: Bytes, before revision: Int64, kept: Int64?) -> Revision? {
    revision - 1 >= kept ?? compactRevision ? index.revision(of: key, at: revision - 1) : nil
  }
}
