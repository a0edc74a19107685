// Small batches are written with `O_DIRECT`. Going through the page cache takes up to 25% longer,
// and 25% more CPU time. A direct write still needs a sync to become durable.
//
// That includes a commit index which needs no sync. A cached write would first read the block that
// the last direct write has evicted, and the next direct write would wait for its write-back.
extension WriteAheadLog {
  /// A second descriptor of the tail segment, opened with `O_DIRECT`.
  enum DirectTail {
    case untried
    case open(Int32)
    /// The file system does not support direct writes.
    case refused
  }

  /// Larger writes are just as fast through the page cache.
  static let directBytesMax = 64 << 10

  /// Writes the pending frames as whole blocks. That is safe because the existing bytes of the
  /// first block are rewritten unchanged, and the padding only overwrites zeros.
  /// - Returns: false if the page cache must be used.
  func writePendingDirectly() throws(WALError) -> Bool {
    // The store may memory-map this segment, and mmap must not be mixed with direct I/O (open(2),
    // "O_DIRECT").
    guard !isTailShared, !sharesPending else { return false }
    let count = buffer.count
    guard count > 0, count <= Self.directBytesMax,
      count <= options.unsyncedBytesMax - unsyncedBytes, let file = directTail()
    else { return false }
    let start = position - buffer.carried
    guard try storage.writeBlocks(file, tail.path, buffer.blocks(), at: start) else {
      closeDirectTail()
      direct = .refused
      return false
    }
    position += count
    unsyncedBytes += count
    buffer.didWrite()
    return true
  }

  /// Reads the tail's last partial block into the buffer, because the next direct write includes
  /// it.
  func carryTail() throws(WALError) {
    let count = position % WALFrameBuffer.blockBytes
    let (file, path, _) = tail
    let start = position - count
    let head = UnsafeMutableRawBufferPointer.allocate(byteCount: count, alignment: 16)
    defer { head.deallocate() }
    guard try storage.readAll(file, path, into: head, at: start) == count else {
      throw .corrupt(file: path, offset: start, reason: "the file was truncated")
    }
    buffer.carry(UnsafeRawBufferPointer(head))
  }

  /// Closes the `O_DIRECT` descriptor, before the tail changes to another file or the WAL is
  /// closed.
  func closeDirectTail() {
    guard case .open(let file) = direct else { return }
    storage.files.close(file)
    direct = .untried
  }

  private func directTail() -> Int32? {
    switch direct {
    case .open(let file): return file
    case .refused: return nil
    case .untried:
      let file = storage.files.openDirect(tail.path)
      direct = file.map { .open($0) } ?? .refused
      return file
    }
  }
}
