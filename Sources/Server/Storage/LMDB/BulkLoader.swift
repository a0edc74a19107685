import ApusBase
import CApusLMDB
import RaftActor

/// Fills an empty tree from a snapshot file, in transactions of bounded size.
final class BulkLoader {
  /// Of what is loaded.
  private(set) var usage = ValueUsage()

  private let path: String
  private let environment: Environment
  /// With files of its own, which go whole if loading fails.
  private let values: ValueLog
  private let isReceived: Bool
  /// The snapshot as a value file, asked for with the first long value.
  private var link: (wasTried: Bool, file: ValueFile.Number?)
  private var txn: OpaquePointer?
  private var pendingBytes = 0
  private var slices = SlicedSync()

  /// - Parameter isReceived: the file is the member's to keep, and its log wants the disk, too.
  init(
    _ path: String, into environment: Environment, _ directory: ValueDirectory,
    options: BackendOptions, isReceived: Bool
  ) {
    self.path = path
    self.environment = environment
    self.isReceived = isReceived
    // As the tree is, before it takes the place of another.
    var synced = options
    synced.noSync = false
    values = ValueLog(directory, places: EntryPlaces(), options: synced)
    link = (wasTried: !options.sharesFiles(in: directory.path), file: nil)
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
      guard isReceived, let offset, offset + value.upperBound <= ValuePlace.offsetMax else {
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
