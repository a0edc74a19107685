import ApusBase
import Glibc

/// `WALFileSystem` with whole-or-nothing transfers, and errors that name operation and file.
struct WALStorage {
  let files: any WALFileSystem

  /// Zeros are written from one block of this size.
  private static let zeroBlockBytes = 1 << 20

  func attempt<Value>(
    _ operation: String, _ path: String, _ body: () throws(SystemCallError) -> Value
  ) throws(WALError) -> Value {
    while true {
      do throws(SystemCallError) { return try body() } catch {
        if error.errno == EINTR { continue }
        if ["open", "stat", "read"].contains(operation), !error.isAbsence {
          FailedReads.note(errno: error.errno)
        }
        throw .io(operation: operation, file: path, errno: error.errno)
      }
    }
  }

  func writeAll(
    _ file: Int32, _ path: String, _ bytes: UnsafeRawBufferPointer, at offset: Int
  ) throws(WALError) {
    var done = 0
    while done < bytes.count {
      let rest = UnsafeRawBufferPointer(rebasing: bytes[done...])
      let count = try attempt("write", path) { () throws(SystemCallError) in
        try files.write(file, rest, at: offset + done)
      }
      // Retrying a zero-length write could loop for ever. It does not mean a full disk, which the
      // kernel reports as an error.
      if count <= 0 { throw .io(operation: "write", file: path, errno: EIO) }
      done += count
    }
  }

  /// Writes whole blocks to a file that was opened with `O_DIRECT`.
  /// - Returns: false if not all of them could be written that way.
  func writeBlocks(
    _ file: Int32, _ path: String, _ blocks: UnsafeRawBufferPointer, at offset: Int
  ) throws(WALError) -> Bool {
    let count = try attempt("write", path) { () throws(SystemCallError) in
      do throws(SystemCallError) { return try files.write(file, blocks, at: offset) } catch {
        // The file system does not support this direct write.
        if error.errno == EINVAL { return 0 }
        throw error
      }
    }
    return count == blocks.count
  }

  func writeZeros(
    _ file: Int32, _ path: String, _ range: Range<Int>
  ) throws(WALError) {
    guard !range.isEmpty else { return }
    try withZeros(min(Self.zeroBlockBytes, range.count), for: path) { (block) throws(WALError) in
      for offset in stride(from: range.lowerBound, to: range.upperBound, by: block.count) {
        let part = block.prefix(range.upperBound - offset)
        try writeAll(file, path, UnsafeRawBufferPointer(rebasing: part), at: offset)
      }
    }
  }

  /// - Returns: false where the file system cannot do that.
  func reserveZeros(
    _ file: Int32, _ path: String, _ range: Range<Int>
  ) throws(WALError) -> Bool {
    try attempt("reserve room", path) { () throws(SystemCallError) in
      try files.reserveZeros(file, range)
    }
  }

  /// Reads `range` and writes it back, which dirties its pages so that the next sync writes them to
  /// the disk.
  func rewrite(_ file: Int32, _ path: String, _ range: Range<Int>) throws(WALError) {
    let block = UnsafeMutableRawBufferPointer.allocate(
      byteCount: min(Self.zeroBlockBytes, range.count), alignment: WALFrameBuffer.blockBytes)
    defer { block.deallocate() }
    var offset = range.lowerBound
    while offset < range.upperBound {
      let part = UnsafeMutableRawBufferPointer(
        rebasing: block[..<min(block.count, range.upperBound - offset)])
      guard try readAll(file, path, into: part, at: offset) == part.count else {
        throw .corrupt(file: path, offset: offset, reason: "the file was truncated")
      }
      try writeAll(file, path, UnsafeRawBufferPointer(part), at: offset)
      offset += part.count
    }
  }

  /// Reads until `buffer` is full or the file ends; returns the count of bytes read.
  func readAll(
    _ file: Int32, _ path: String, into buffer: UnsafeMutableRawBufferPointer, at offset: Int = 0
  ) throws(WALError) -> Int {
    var done = 0
    while done < buffer.count {
      let rest = UnsafeMutableRawBufferPointer(rebasing: buffer[done...])
      let count = try attempt("read", path) { () throws(SystemCallError) in
        try files.read(file, into: rest, at: offset + done)
      }
      if count == 0 { break }
      done += count
    }
    return done
  }

  func sync(_ file: Int32, _ path: String) throws(WALError) {
    try attempt("sync", path) { () throws(SystemCallError) in try files.sync(file) }
  }

  /// Syncs a file, and returns how long that took.
  func timedSync(_ file: Int32, _ path: String) throws(WALError) -> Duration {
    let start = files.syncClock
    try sync(file, path)
    return files.syncClock - start
  }

  func exists(_ path: String) throws(WALError) -> Bool {
    try attempt("stat", path) { () throws(SystemCallError) in try files.exists(path) }
  }

  func makeDirectory(_ path: String) throws(WALError) {
    try attempt("create", path) { () throws(SystemCallError) in try files.makeDirectory(path) }
  }

  func syncDirectory(_ path: String) throws(WALError) {
    try attempt("sync", path) { () throws(SystemCallError) in try files.syncDirectory(path) }
  }

  func rename(_ from: String, to: String) throws(WALError) {
    try attempt("rename", from) { () throws(SystemCallError) in try files.rename(from, to: to) }
  }

  func remove(_ path: String) throws(WALError) {
    try attempt("remove", path) { () throws(SystemCallError) in try files.remove(path) }
  }

  func open(_ path: String, create: Bool) throws(WALError) -> Int32 {
    try attempt("open", path) { () throws(SystemCallError) in try files.open(path, create: create) }
  }

  func list(_ directory: String) throws(WALError) -> [String] {
    try attempt("list", directory) { () throws(SystemCallError) in try files.list(directory) }
  }

  /// Reads a whole file, or up to `limit`; the bytes are valid inside `body`.
  ///
  /// Segments are read one at a time, so that at most one is in memory.
  func withContent<Value>(
    of path: String, upTo limit: Int = .max,
    _ body: (UnsafeRawBufferPointer) throws(WALError) -> Value
  ) throws(WALError) -> Value {
    try withSparseContent(of: path, upTo: limit) { (bytes, _) throws(WALError) in try body(bytes) }
  }

  /// Also tells `body` from where on there are only zeros. A look at those costs a fault for each page.
  func withSparseContent<Value>(
    of path: String, upTo limit: Int = .max,
    _ body: (UnsafeRawBufferPointer, _ holeStart: Int) throws(WALError) -> Value
  ) throws(WALError) -> Value {
    let file = try attempt("open", path) { () throws(SystemCallError) in
      try files.openForReading(path)
    }
    defer { files.close(file) }
    let whole = try attempt("stat", path) { () throws(SystemCallError) in try files.size(file) }
    let size = min(whole, limit)
    return try withZeros(size, for: path) { (buffer) throws(WALError) in
      // Most of a segment may be preallocated space, which is slow to read because the kernel
      // creates zeroed pages for it. Skip the hole that the file system reports, provided that its
      // beginning really is zeros.
      let end = min(size, files.endOfData(file) ?? size)
      let proof = end..<min(size, end + Self.zeroBlockBytes)
      try fill(buffer, 0..<proof.upperBound, from: file, path)
      let isHole = WALTail.endOfContent(UnsafeRawBufferPointer(rebasing: buffer[proof])) == 0
      if !isHole { try fill(buffer, proof.upperBound..<size, from: file, path) }
      return try body(UnsafeRawBufferPointer(buffer), isHole ? end : size)
    }
  }

  private func fill(
    _ buffer: UnsafeMutableRawBufferPointer, _ range: Range<Int>, from file: Int32, _ path: String
  ) throws(WALError) {
    let part = UnsafeMutableRawBufferPointer(rebasing: buffer[range])
    guard try readAll(file, path, into: part, at: range.lowerBound) == range.count else {
      throw .io(operation: "read", file: path, errno: EIO)
    }
  }

  /// Calls `body` with an anonymous mapping, whose untouched pages read as zeros and use no memory.
  private func withZeros<Value>(
    _ count: Int, for path: String,
    _ body: (UnsafeMutableRawBufferPointer) throws(WALError) -> Value
  ) throws(WALError) -> Value {
    let mapped = max(1, count)
    let pages = mmap(nil, mapped, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
    guard pages != MAP_FAILED else {
      throw .io(operation: "allocate memory for", file: path, errno: errno)
    }
    defer { munmap(pages, mapped) }
    return try body(UnsafeMutableRawBufferPointer(start: pages, count: count))
  }
}
