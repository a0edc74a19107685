import ApusBase
import RaftActor

/// A record that outlives compactions, defragmentations and snapshots.
///
/// A large value is not copied: it stays in its file, which the record keeps open. Unlike a
/// ``ReadView``, that does not keep LMDB from reusing pages, so the store's quota is not affected.
public struct PinnedRecord: Sendable {
  /// A ``SeparatedRecord`` if there is a file, and otherwise the whole record.
  let stored: Bytes
  let file: ValueFile?

  /// Whether a record of this size may keep a file open.
  public static func mayHoldFile(recordBytes: Int) -> Bool { recordBytes >= EntryPlaces.longBytes }

  public var memoryBytes: Int { stored.count }

  /// Has the kernel read the value, and nothing around it.
  public func readAhead() { withValue { _, value in EdgeReadAhead.fetch(value) } }

  /// Returns false, and does not call `body`, if the value is damaged.
  public func withIntactParts(_ body: (RecordParts) -> Void) -> Bool {
    guard let file else {
      stored.withUnsafeBytes { body(RecordParts(head: $0)) }
      return true
    }
    return withValue { record, value in
      guard file.damage(of: value, at: record.place) == nil else { return false }
      body(record.parts(value: value))
      return true
    } ?? false
  }

  private func withValue<Result>(_ body: (SeparatedRecord, UnsafeRawBufferPointer) -> Result)
    -> Result?
  {
    stored.withUnsafeBytes { stored in
      guard let file, let record = SeparatedRecord(stored),
        let value = try? file.uncheckedValue(at: record.place)
      else { return nil }
      return withExtendedLifetime(file) { body(record, value) }
    }
  }
}
