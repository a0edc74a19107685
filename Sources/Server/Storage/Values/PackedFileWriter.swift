import ApusBase
import Glibc

/// Appends values to a new file of the store's own.
final class PackedFileWriter {
  private static let pendingBytesMax = 256 << 10

  let number: ValueFile.Number
  private let capacity: Int
  private let file: File
  private var pending: Bytes = []
  private var writtenCount = 0
  private var syncedCount = 0
  /// The number of bytes that committed records may reference.
  private var keptCount = 0

  init(in directory: ValueDirectory, capacity: Int) throws(BackendError) {
    let added = try directory.add(.packed, capacity: capacity) { (path) throws(BackendError) in
      try onDisk(File(path, O_RDWR | O_CREAT | O_EXCL))
    }
    number = added.name.number
    self.capacity = capacity
    do throws(BackendError) { file = try onDisk(File(added.path, O_WRONLY)) } catch {
      directory.discard(added.name.number)
      throw error
    }
  }

  func fits(_ byteCount: Int) -> Bool { writtenCount + pending.count + byteCount <= capacity }

  /// - Returns: its offset.
  func append(_ value: UnsafeRawBufferPointer) throws(BackendError) -> Int {
    let offset = writtenCount + pending.count
    if pending.count + value.count > Self.pendingBytesMax { try writePending() }
    if value.count > Self.pendingBytesMax {
      try write(value)
    } else {
      pending.append(contentsOf: value)
    }
    return offset
  }

  func flush(sync: Bool) throws(BackendError) {
    try writePending()
    guard sync, syncedCount < writtenCount else { return }
    try onDisk(file.syncData())
    syncedCount = writtenCount
  }

  /// A commit refers to what was flushed.
  func keep() { keptCount = writtenCount }

  /// Truncates the bytes that no commit references. The writer cannot be used afterwards.
  func discardRest() { try? file.truncate(to: keptCount) }

  private func writePending() throws(BackendError) {
    try pending.withBuffer { (bytes) throws(BackendError) in try write(bytes) }
    pending.removeAll(keepingCapacity: true)
  }

  private func write(_ bytes: UnsafeRawBufferPointer) throws(BackendError) {
    try onDisk(file.write(bytes, at: writtenCount))
    writtenCount += bytes.count
  }
}
