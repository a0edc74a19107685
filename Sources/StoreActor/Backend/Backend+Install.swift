import Base
import CLMDB
import RaftActor
import Synchronization

// Making a store of a snapshot file.

extension Backend {
  /// Replaces the whole content with that of a snapshot file, while the process runs. BACKEND
  /// thread; blocks it. Read views keep the old content until renewed. On an error the old content
  /// stays. Cancels a defragmentation.
  ///
  /// - Throws: `snapshotTooOld` if its index is below that of the last commit.
  public func installSnapshot(
    path: String, overrides: SnapshotOverrides = SnapshotOverrides()
  ) throws(BackendError) -> SnapshotContents {
    try writer.withLock { (state) throws(BackendError) in
      guard !state.isUnusable else { throw .unusable(file: environment.path) }
      state.copy = nil
      state.refused = nil
      let target = try Self.makeTemporary(directory, options, owner)
      let contents: SnapshotContents
      let usage: ValueUsage
      // In files of their own, which go whole if this fails.
      let loaded = ValueLog(values, places: entryPlaces, options: options)
      do throws(BackendError) {
        contents = try target.load(
          snapshot: path, overrides: overrides, values: loaded, isBesideLog: true)
        usage = try ValueUsage(counting: target)
        guard contents.consistentIndex >= state.consistentIndex else {
          throw .snapshotTooOld(
            file: path, index: contents.consistentIndex, current: state.consistentIndex)
        }
        try target.sealAfterBulkLoad(syncEachCommit: !options.noSync)
      } catch {
        try? Self.removeTemporaries(directory)
        throw error
      }
      state.committedBuffer = lastBufferID
      try swapIn(target, &state)
      state.consistentIndex = contents.consistentIndex
      state.term = contents.term ?? 0
      state.values.adopt(usage)
      try publish(state)
      return contents
    }
  }

  /// Makes `directory` (created if absent) a store with the content of a snapshot file, replacing
  /// what is there in one atomic step. For a store that is not open: restore, import, start.
  ///
  /// - Parameter checksHash: false if the caller has compared the SHA-256, or wants none compared.
  public static func importSnapshot(
    path: String, into directory: String, options: BackendOptions = BackendOptions(),
    overrides: SnapshotOverrides = SnapshotOverrides(), checksHash: Bool = true,
    progress: ReadProgress? = nil
  ) throws(BackendError) -> SnapshotContents {
    try FileSystem.makeDirectory(directory)
    let owner = try DirectoryLock(directory: directory)
    let target = try makeTemporary(directory, options, owner)
    let values = try ValueDirectory(directory)
    let old = values.files.all
    let contents: SnapshotContents
    do throws(BackendError) {
      contents = try target.load(
        snapshot: path, overrides: overrides,
        values: ValueLog(values, places: EntryPlaces(), options: options), checksHash: checksHash,
        progress: progress)
      try target.sealAfterBulkLoad(syncEachCommit: true)
    } catch {
      try? removeTemporaries(directory)
      for (number, file) in values.files.all where old[number] == nil {
        try? FileSystem.remove(file.path)
      }
      throw error
    }
    try putInPlace(directory)
    for file in old.values { try FileSystem.remove(file.path) }
    return contents
  }
}

extension Environment {
  /// Fills an empty environment.
  ///
  /// - Parameter isBesideLog: the member runs, and syncs of its log would wait for what piles up unwritten.
  fileprivate func load(
    snapshot path: String, overrides: SnapshotOverrides, values: ValueLog, checksHash: Bool = true,
    isBesideLog: Bool = false, progress: ReadProgress? = nil
  ) throws(BackendError) -> SnapshotContents {
    var loader = try BulkLoader(self, values, isGentle: isBesideLog)
    let contents = try SnapshotFile.read(
      path, overrides: overrides, checksHash: checksHash, progress: progress
    ) { (bucket, key, value) throws(BackendError) in
      try loader.put(bucket, key, value)
    }
    try loader.finish()
    try values.flush()
    return contents
  }
}

/// Writes ascending entries in transactions of bounded size.
private struct BulkLoader: ~Copyable {
  private let environment: Environment
  private let values: ValueLog
  private let isGentle: Bool
  private var txn: OpaquePointer?
  private var pendingBytes = 0

  init(_ environment: Environment, _ values: ValueLog, isGentle: Bool) throws(BackendError) {
    self.values = values
    self.isGentle = isGentle
    self.environment = environment
    txn = try environment.beginWrite()
  }

  deinit { if let txn { mdb_txn_abort(txn) } }

  mutating func put(
    _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) throws(BackendError) {
    guard let txn else { preconditionFailure("the loader is finished") }
    if bucket == .key, key.count == RevisionKey.byteCount, let stored = try values.separate(value) {
      try stored.withBuffer { [environment] (stored) throws(BackendError) in
        try environment.putStored(txn, bucket, key, stored, append: true)
      }
    } else if bucket == .key {
      try environment.putStored(txn, bucket, key, value, append: true)
    } else {
      try environment.put(txn, bucket, key, value)
    }
    pendingBytes += key.count + value.count + 16
    guard pendingBytes >= (isGentle ? WriteBack.sliceBytes : Backend.copySliceBytes) else {
      return
    }
    try finish()
    if isGentle {
      try values.writeBack()
      try environment.writeBack()
    }
    self.txn = try environment.beginWrite()
    pendingBytes = 0
  }

  /// Commits what is pending.
  mutating func finish() throws(BackendError) {
    guard let txn else { return }
    // A failed commit frees the transaction as well.
    self.txn = nil
    try environment.commit(txn)
  }
}
