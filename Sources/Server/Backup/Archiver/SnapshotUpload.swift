import ApusActors
import ApusBase
import ApusStorage
import Glibc
import StoreActor

/// A snapshot on its way to the target: compressed, in a local file without a name.
///
/// An open view keeps the store from reusing its pages. If the view were streamed to the target, a
/// slow target could make the store grow until it exceeds its quota.
final class SnapshotUpload {
  struct DiskTooFull: Error, CustomStringConvertible {
    let directory: String

    var description: String {
      "a compressed snapshot would leave less than \(freeBytesMin >> 20) MiB free in \(directory)"
    }
  }

  /// Space that is left to the WAL and the store.
  private static let freeBytesMin: Int64 = 256 << 20
  private static let pieceBytes = 1 << 20

  private let name: SnapshotName
  private let directory: String
  private let spool: UnlinkedFile
  private var slices = SlicedSync()
  private(set) var byteCount = 0

  /// Blocks until the view has been copied and closed.
  init(_ source: SnapshotSource, as name: SnapshotName, in directory: String) throws {
    let chunks = source.makeChunks()
    self.name = name
    self.directory = directory
    spool = UnlinkedFile(try File(directory + "/backup.tmp", O_RDWR | O_CREAT | O_TRUNC))
    try? FileSystem.remove(spool.file.path)
    while try !chunks.prepare(maxBytes: Self.pieceBytes) {}
    let encoder = ArchiveEncoder(path: name.path)
    while let chunk = try chunks.next(maxBytes: Self.pieceBytes) {
      try append(encoder.encode(chunk.blob, isLast: false))
    }
    try append(encoder.encode(chunks.finishHash(), isLast: true))
  }

  /// Freeing a large file at once would delay the WAL's syncs.
  deinit { spool.shrinkGradually() }

  /// Blocks until the target has the whole file.
  func send(to target: any BackupTarget) throws {
    let writer = try target.create(name.path)
    var offset = 0
    while offset < byteCount {
      let piece = try spool.file.read(Self.pieceBytes, at: offset)
      guard !piece.isEmpty else { throw SystemCallError("read", spool.file.path, errno: EIO) }
      try writer.write(piece)
      offset += piece.count
    }
    try writer.finish()
  }

  private func append(_ bytes: Bytes) throws {
    if byteCount > UnlinkedFile.sliceBytes, let free = Directory.freeBytes(at: directory),
      free < Self.freeBytesMin
    {
      throw DiskTooFull(directory: directory)
    }
    try spool.file.write(bytes)
    byteCount += bytes.count
    try slices.wrote(bytes.count) { [spool] in try spool.file.syncData() }
  }
}
