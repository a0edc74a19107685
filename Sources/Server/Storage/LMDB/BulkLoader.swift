import ApusBase
import CApusLMDB
import RaftActor

/// Fills an empty tree from a snapshot file, in transactions of bounded size.
final class BulkLoader {
  /// The value file usage of the loaded records.
  private(set) var usage = ValueUsage()

  private let path: String
  private let environment: Environment
  /// A separate value log, so that its files can be deleted entirely if loading fails.
  private let values: ValueLog
  private let isReceived: Bool
  /// The hard link that makes the snapshot a value file. It is attempted at the first large value.
  private var link: (wasTried: Bool, file: ValueFile.Number?)
  private var txn: OpaquePointer?
  private var pendingBytes = 0
  private var slices = SlicedSync()

  /// - Parameters:
  ///   - isReceived: whether a running member received the snapshot. It then writes in small synced
  ///     slices, because its WAL needs the disk too.
  ///   - keepsFile: whether large values may stay in the snapshot, which nobody else may change.
  init(
    _ path: String, into environment: Environment, _ directory: ValueDirectory,
    options: BackendOptions, isReceived: Bool, keepsFile: Bool
  ) {
    self.path = path
    self.environment = environment
    self.isReceived = isReceived
    // The values are always synced, as the LMDB file is before it replaces the old one.
    var synced = options
    synced.noSync = false
    values = ValueLog(directory, places: EntryPlaces(), options: synced)
    link = (wasTried: !keepsFile || !options.sharesFiles(in: directory.path), file: nil)
  }

  /// Long values are durable on return; the tree is yet to be synced.
  func load(
    overrides: SnapshotOverrides, checksHash: Bool = true, progress: ReadProgress? = nil
  ) throws(BackendError) -> SnapshotContents {
    defer { if let txn = txn.take() { mdb_txn_abort(txn) } }
    let contents = try SnapshotFile.read(
      path, overrides: overrides, checksHash: checksHash, progress: progress, emit: put)
    try commit()
    try values.flush()
    return contents
  }

  private func put(
    _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer,
    at offset: Int?
  ) throws(BackendError) {
    let txn = if let txn { txn } else { try environment.beginWrite() }
    self.txn = txn
    pendingBytes += key.count + value.count + 16
    if bucket != .key {
      try environment.put(txn, bucket, key, value)
    } else if key.count == RevisionKey.byteCount, let stored = try separate(value, at: offset) {
      try stored.withBuffer { (stored) throws(BackendError) in
        try environment.putStored(txn, bucket, key, stored, append: true)
        usage.add(stored, at: try environment.revision(of: key).revision)
      }
    } else {
      try environment.putStored(txn, bucket, key, value, append: true)
    }
    if pendingBytes >= (isReceived ? Backend.gentleSliceBytes : Backend.copySliceBytes) {
      try commit()
    }
  }

  private func separate(
    _ record: UnsafeRawBufferPointer, at offset: Int?
  ) throws(BackendError) -> Bytes? {
    try values.separate(record) { (value, checksum) throws(BackendError) in
      guard let offset, offset + value.upperBound <= ValuePlace.offsetMax else {
        return nil
      }
      if !link.wasTried { link = (true, try values.directory.link(path)?.name.number) }
      guard let file = link.file else { return nil }
      pendingBytes -= value.count
      return ValuePlace(
        file: file, offset: offset + value.lowerBound, byteCount: value.count, checksum: checksum)
    }
  }

  private func commit() throws(BackendError) {
    // A failed commit frees the transaction as well.
    guard let txn = txn.take() else { return }
    try environment.commit(txn)
    defer { pendingBytes = 0 }
    guard isReceived else { return }
    try slices.wrote(pendingBytes) { () throws(BackendError) in
      try values.flush()
      try environment.sync()
    }
  }
}
