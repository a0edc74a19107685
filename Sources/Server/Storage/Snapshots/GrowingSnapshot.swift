public import ApusBase
import Glibc

/// A bbolt file that follows a store by appending to itself.
///
/// The `key` table is ordered by revision, so it grows only at its right edge. An update writes new
/// pages behind the old ones, and then the meta pages. It changes no other byte, so a copy that is
/// read from the beginning to the end is consistent, whenever it is made.
///
/// Compacted records stay in the file, which says that their compaction is unfinished. etcd completes
/// it at its start (`restore` in server/storage/mvcc/kvstore.go).
public struct GrowingSnapshot: Sendable {
  /// The size with which the file began.
  public private(set) var initialBytes = 0
  public private(set) var byteCount = 2 * BoltFormat.pageBytes

  private var writer = BoltWriter(growing: BackendBucket.key.nameBytes)
  private var checksum: UInt32 = 0
  private let generation: UInt64
  private let initialStoreBytes: Int
  private let finishedCompaction: Bytes?
  /// The newest compaction that etcd is known to finish correctly on this file.
  public private(set) var checkedCompaction: Int64

  /// Writes a new file. It is durable on return, but its name is not.
  public init(_ source: SnapshotSource, at path: String) throws(BackendError) {
    let view = source.takeView()
    (generation, initialStoreBytes) = (source.generation, source.storeBytes)
    finishedCompaction = try view.get(.meta, BackendKey.finishedCompactRevision).map { Bytes($0) }
    var overrides = source.overrides
    checkedCompaction = try ScheduledCompaction(view, overrides).revision
    try overrides.compactRecreatedKeys(in: view)
    let file = try onDisk(File(path, O_RDWR | O_CREAT | O_TRUNC))
    try write(view, overrides, to: file)
    initialBytes = byteCount
  }

  /// Whether `source` has every record that follows those in the file. Without a deletion, its key
  /// would come back, and without a put, etcd would count the key's versions wrongly.
  ///
  /// - Parameter removed: the highest revision of which a compaction may have removed records.
  public func isContinued(by source: SnapshotSource, removedThrough removed: Int64) -> Bool {
    let last = writer.lastGrowingKey?.withBuffer { RevisionKey.parse($0)?.revision.main }
    return source.generation == generation && removed <= last ?? 0
  }

  /// Whether etcd would lose no key if it carried out the store's newest compaction on this file.
  public mutating func survivesCompaction(of source: SnapshotSource) throws -> Bool {
    try source.inspect { view in
      let compaction = try ScheduledCompaction(view, source.overrides)
      if compaction.revision != checkedCompaction, try compaction.changesKeyTwice() { return false }
      checkedCompaction = compaction.revision
      return true
    }
  }

  /// About the size of a new file for such a store. Up to an eighth is padding, depending on
  /// the sizes of the values, so the estimate uses the ratio with which this file began.
  public func bytesAfterRewrite(ofStoreWith bytes: Int) -> Int {
    let ratio = Double(initialBytes) / Double(max(1, initialStoreBytes))
    return Int(saturating: Double(bytes) * min(max(1, ratio), 1.25))
  }

  /// Whether the store has finished a compaction whose records this file still holds.
  public func predatesCompaction(in view: ReadView) throws(BackendError) -> Bool {
    defer { withExtendedLifetime(view) {} }
    return try view.get(.meta, BackendKey.finishedCompactRevision).map { Bytes($0) }
      != finishedCompaction
  }

  /// After an error the file is intact, but this value must not be used again.
  ///
  /// - Precondition: ``isContinued(by:removedThrough:)`` and ``survivesCompaction(of:)``, and nobody
  ///   else has changed the file.
  public mutating func append(_ source: SnapshotSource, to file: borrowing File)
    throws(BackendError)
  {
    var overrides = source.overrides
    overrides.remove(.meta, BackendKey.compactionHash)
    overrides.remove(.meta, BackendKey.finishedCompactRevision)
    if let finishedCompaction {
      overrides.set(.meta, BackendKey.finishedCompactRevision, finishedCompaction)
    }
    try write(source.takeView(), overrides, to: file)
  }

  private mutating func write(
    _ view: ReadView, _ overrides: SnapshotOverrides, to file: borrowing File
  ) throws(BackendError) {
    var pass = SnapshotPass(view, overrides, writer)
    var checksum = checksum
    let layout = try pass.writePages(to: file, at: byteCount) {
      checksum = CRC32C.extend(checksum, $0)
    }
    try onDisk(file.syncData())
    // One meta page is intact at any time, and afterwards either one suffices.
    for id in [1, 0] {
      try onDisk(file.write(layout.meta(id: id, checksum: checksum), at: id * BoltFormat.pageBytes))
      try onDisk(file.syncData())
    }
    (writer, self.checksum, byteCount) = (pass.writer, checksum, layout.byteCount)
  }
}
