public import ApusBase

/// ``SnapshotPages`` in the pieces of etcd's Snapshot stream, and their hash.
public final class SnapshotChunks {
  public struct Chunk: Sendable, Equatable {
    public let blob: Bytes
    /// Bytes of the file that follow this piece.
    public let remaining: UInt64
  }

  /// etcd's size of one piece.
  public static let chunkBytesMax = 32 << 10

  private var pages: SnapshotPages
  private var digest = SHA256Stream()
  private var pending: Bytes = []
  private var pendingStart = 0
  private var offset = 0
  /// The whole file's size; known after `prepare`.
  public private(set) var byteCount = 0

  public init(view: ReadView, overrides: SnapshotOverrides = SnapshotOverrides()) {
    pages = SnapshotPages(view, overrides)
  }

  /// Lays out what `maxBytes` of entries take. True once the first piece can be had.
  public func prepare(maxBytes: Int) throws(BackendError) -> Bool {
    guard let layout = try pages.prepare(maxBytes: maxBytes) else { return false }
    byteCount = layout.byteCount
    return true
  }

  /// The next piece, or nil after the last. Reads from disk: not on the LOOP thread.
  /// - Precondition: `prepare` has returned true.
  public func next(maxBytes: Int = chunkBytesMax) throws(BackendError) -> Chunk? {
    precondition(byteCount > 0, "the pieces are laid out first")
    guard offset < byteCount else { return nil }
    while pending.count - pendingStart < min(maxBytes, byteCount - offset),
      let more = try pages.next()
    {
      pending.removeFirst(pendingStart)
      pendingStart = 0
      pending += more
    }
    let end = min(pendingStart + maxBytes, pending.count)
    let blob = Bytes(pending[pendingStart..<end])
    pendingStart = end
    offset += blob.count
    digest.update(blob)
    return Chunk(blob: blob, remaining: UInt64(byteCount - offset))
  }

  /// SHA-256 of all pieces: the stream's last message. Call once, after `next` has returned nil.
  public func finishHash() -> Bytes {
    precondition(offset == byteCount, "pieces are left")
    return digest.finish()
  }
}
