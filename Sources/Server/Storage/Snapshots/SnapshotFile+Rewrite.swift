import ApusBase
import Glibc

extension SnapshotFile {
  /// Writes the contents of a bbolt file, with `overrides`, to a new one without free pages.
  ///
  /// A SHA-256 at the source's end is neither checked nor copied. The file is durable on return, but its
  /// name is not. After an error no file is left.
  public static func rewrite(
    _ source: String, to path: String, overrides: SnapshotOverrides = SnapshotOverrides(),
    progress: ReadProgress? = nil
  ) throws(BackendError) {
    do throws(BackendError) {
      let output = try BoltOutput(path)
      _ = try read(
        source, overrides: overrides, checksHash: false, progress: progress, emit: output.put)
      try output.finish()
    } catch {
      try? FileSystem.remove(path)
      throw error
    }
  }
}

/// A bbolt file with all ten buckets that is filled in the order of buckets and keys.
private final class BoltOutput {
  private static let writeBytes = 1 << 20

  private let file: File
  private var writer = BoltWriter()
  private var unopened = BackendBucket.allCases[...]
  private var current: BackendBucket?
  private var offset = 2 * BoltFormat.pageBytes

  init(_ path: String) throws(BackendError) {
    file = try onDisk(File(path, O_RDWR | O_CREAT | O_TRUNC))
  }

  func put(
    _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer,
    _: Int?
  ) throws(BackendError) {
    advance(to: bucket)
    writer.put(key, value)
    if writer.pendingBytes >= Self.writeBytes { try writePages() }
  }

  func finish() throws(BackendError) {
    advance(to: BackendBucket.allCases.last)
    writer.endBucket()
    let layout = writer.finish()
    try writePages()
    try onDisk(file.write(layout.metas, at: 0))
    try onDisk(file.sync())
  }

  private func advance(to bucket: BackendBucket?) {
    while current != bucket, let next = unopened.popFirst() {
      if current != nil { writer.endBucket() }
      writer.beginBucket(next.nameBytes)
      current = next
    }
  }

  private func writePages() throws(BackendError) {
    let pages = writer.takePages()
    try onDisk(file.write(pages, at: offset))
    offset += pages.count
  }
}
