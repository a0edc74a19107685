public import ApusBase
import Synchronization

/// Keeps value files readable after their records are removed. Unlike a ``ReadView``, it does not keep
/// LMDB from reusing pages, so the store's size and its quota are not affected.
public final class PinnedFiles: Sendable {
  fileprivate let files = Mutex<[ValueFile.Number: ValueFile]>([:])

  public init() {}

  public func areAll(among others: Set<FileIdentity>) -> Bool {
    files.withLock { $0.values.allSatisfy { others.contains($0.identity) } }
  }

  /// Gives up files although their records may be unread.
  public func release(except kept: Set<FileIdentity>) {
    files.withLock { $0 = $0.filter { kept.contains($0.value.identity) } }
  }
}

/// A record that outlives compactions, defragmentations and snapshots without a copy of its value.
public struct PinnedRecord: Sendable {
  /// A ``SeparatedRecord``.
  private let stored: Bytes
  private let pinned: PinnedFiles

  init(_ record: SeparatedRecord, in file: ValueFile, _ pinned: PinnedFiles) {
    (stored, self.pinned) = (record.encoded(), pinned)
    pinned.files.withLock { $0[file.name.number] = file }
  }

  public var memoryBytes: Int { stored.count }
  public var isReleased: Bool { withValue { _, _ in false } ?? true }

  /// Has the kernel read the value, and nothing around it.
  public func readAhead() { withValue { _, value in EdgeReadAhead.fetch(value) } }

  /// Waits until the value is in the page cache.
  public func load() { _ = withValue { _, value in MappedFaults.isReadable(value) } }

  /// - Returns: nil if its file was released, and no bytes if the value is damaged.
  public func read() -> Bytes? {
    withValue { record, value in
      guard record.place.matches(value) else { return [] }
      let parts = record.parts(value: value)
      return FieldOutput.make(atMost: parts.byteCount) { parts.write(to: &$0) }
    }
  }

  private func withValue<Result>(_ body: (SeparatedRecord, UnsafeRawBufferPointer) -> Result)
    -> Result?
  {
    stored.withUnsafeBytes { stored in
      guard let record = SeparatedRecord(stored) else { return nil }
      let number = record.place.file
      guard let file = pinned.files.withLock({ $0[number] }),
        let value = try? file.uncheckedValue(at: record.place)
      else { return nil }
      return withExtendedLifetime(file) { body(record, value) }
    }
  }
}
