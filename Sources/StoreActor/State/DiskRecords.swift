public import ApusBase
public import ApusStorage

/// The production ``RecordStore``: LMDB, overlaid with the write buffers that are not committed
/// yet.
///
/// A damaged value is counted in ``damagedReads``. Any other damage goes to `failed`, because
/// nothing that the store does afterwards could be trusted.
public struct DiskRecords: RecordStore {
  public let buffers: BufferedRecordStore
  let failed: @Sendable (BackendError) -> Never

  public init(buffers: BufferedRecordStore, failed: @escaping @Sendable (BackendError) -> Never) {
    self.buffers = buffers
    self.failed = failed
  }

  public mutating func append(_ revision: Revision, isTombstone: Bool, record: Bytes) {
    buffers.append(revision, isTombstone: isTombstone, record)
  }

  public var damagedReads: Int { buffers.damagedReads }

  public func record(at revision: Revision) -> Bytes {
    known(revision) { () throws(BackendError) in try buffers.record(at: revision) }
  }

  public func fields(at revision: Revision) -> Bytes {
    known(revision) { () throws(BackendError) in try buffers.fields(at: revision) }
  }

  public func byteCount(at revision: Revision) -> Int {
    known(revision) { () throws(BackendError) in try buffers.byteCount(at: revision) }
  }

  public func withRecord<Result>(
    at revision: Revision, _ body: (UnsafeRawBufferPointer) -> Result
  ) -> Result {
    if let result = try? buffers.withRecord(at: revision, body) { return result }
    return withoutValue(at: revision).withUnsafeBytes(body)
  }

  public func withParts(at revision: Revision, _ body: (RecordParts) -> Void) {
    read(revision, body)
  }

  /// Returns false, and does not call `body`, if the value is damaged.
  @inline(__always)
  func withIntactParts(at revision: Revision, _ body: (RecordParts) -> Void) -> Bool {
    if (try? buffers.withParts(at: revision, body)) != nil { return true }
    _ = withoutValue(at: revision)
    return false
  }

  public func withParts(at revisions: ArraySlice<Revision>, _ body: (RecordParts) -> Bool) -> Int {
    revisions.withUnsafeBufferPointer { revisions in
      for (position, revision) in revisions.enumerated() {
        buffers.prefetch(behind: position, of: revisions)
        guard read(revision, body) else { return position + 1 }
      }
      return revisions.count
    }
  }

  @inline(__always)
  private func read<Result>(_ revision: Revision, _ body: (RecordParts) -> Result) -> Result {
    if let result = try? buffers.withParts(at: revision, body) { return result }
    return withoutValue(at: revision).withUnsafeBytes { body(RecordParts(head: $0)) }
  }

  /// Returns the record without its value, after a read has failed. If more than the value is
  /// damaged, this fails too.
  private func withoutValue(at revision: Revision) -> Bytes {
    buffers.countDamagedRead()
    return fields(at: revision)
  }

  private func known<Value>(
    _ revision: Revision, _ read: () throws(BackendError) -> Value?
  ) -> Value {
    do throws(BackendError) {
      guard let record = try read() else { throw buffers.missing(revision) }
      return record
    } catch {
      failed(error)
    }
  }

  public func prefetch(_ revisions: [Revision]) { buffers.prefetch(revisions) }

  public func forEachRecord(
    from first: Revision, through last: Revision, reading part: RecordPart,
    _ body: (Revision, Bool, UnsafeRawBufferPointer) -> Bool
  ) {
    var damaged: Revision?
    do throws(BackendError) {
      try buffers.scan(from: first, reading: part, damagedValue: { damaged = $0 }) {
        revision, isTombstone, record in
        guard revision <= last else { return false }
        if revision == damaged { buffers.countDamagedRead() }
        return body(revision, isTombstone, record)
      }
    } catch {
      failed(error)
    }
  }

  public func lostRecord(in revisions: Range<Int64>) -> Never {
    failed(buffers.missing(among: revisions))
  }

  public mutating func remove(_ revision: Revision, isTombstone: Bool) {
    buffers.remove(revision)
  }
}

extension BufferedRecordStore {
  @inline(__always)
  func apply(_ write: TableWrite) {
    if let value = write.value {
      put(write.bucket, write.key, value)
    } else {
      delete(write.bucket, write.key)
    }
  }
}
