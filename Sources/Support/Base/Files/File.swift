internal import Glibc

/// An open file or directory, which is closed when this value is destroyed.
///
/// An interrupted call is repeated, and a short read or write is continued.
public struct File: ~Copyable, Sendable {
  /// For the calls that this type does not offer, such as `mmap`.
  public let descriptor: Int32
  /// Names the file in errors.
  public let path: String
  private let isOwned: Bool

  /// - Parameter flags: those of open(2). Child processes never inherit the file.
  public init(_ path: String, _ flags: Int32, mode: UInt32 = 0o600) throws(SystemCallError) {
    let descriptor = try Self.call("open", path) { open(path, flags | O_CLOEXEC, mode) }
    self.init(descriptor, path, isOwned: true)
  }

  /// Creates a file in `directory`. Its name is `prefix` and six random characters.
  public init(temporaryIn directory: String, prefix: String) throws(SystemCallError) {
    var name = Bytes("\(directory)/\(prefix)XXXXXX\0".utf8)
    let descriptor = mkstemp(&name)
    guard descriptor >= 0 else { throw SystemCallError("create a file in", directory) }
    _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
    self.init(descriptor, String(decoding: name.dropLast(), as: UTF8.self), isOwned: true)
  }

  /// Uses a descriptor that somebody else closes, such as that of standard output.
  public init(unowned descriptor: Int32, path: String = "an open file") {
    self.init(descriptor, path, isOwned: false)
  }

  private init(_ descriptor: Int32, _ path: String, isOwned: Bool) {
    self.descriptor = descriptor
    self.path = path
    self.isOwned = isOwned
  }

  deinit { if isOwned { close(descriptor) } }

  public func duplicate() throws(SystemCallError) -> File {
    File(try call("dup") { fcntl($0, F_DUPFD_CLOEXEC, 0) }, path, isOwned: true)
  }

  public func status() throws(SystemCallError) -> FileStatus {
    try FileStatus(descriptor: descriptor, path: path)
  }

  public func byteCount() throws(SystemCallError) -> Int { try status().byteCount }

  // MARK: Reading and writing

  /// Reads until `buffer` is full or the file ends, and returns the number of bytes.
  ///
  /// - Parameter offset: nil reads on from the current position, which works for a pipe too.
  public func read(
    into buffer: UnsafeMutableRawBufferPointer, at offset: Int? = nil
  ) throws(SystemCallError) -> Int {
    var done = 0
    while done < buffer.count {
      let (start, rest) = (buffer.baseAddress! + done, buffer.count - done)
      do {
        let count = try call("read") { descriptor in
          offset.map { pread(descriptor, start, rest, $0 + done) }
            ?? Glibc.read(descriptor, start, rest)
        }
        if count == 0 { break }
        done += count
      } catch {
        FailedReads.note(errno: error.errno)
        throw error
      }
    }
    return done
  }

  /// Returns fewer than `count` bytes only at the end of the file.
  public func read(_ count: Int, at offset: Int? = nil) throws(SystemCallError) -> Bytes {
    var bytes = Bytes(repeating: 0, count: count)
    let done = try bytes.withUnsafeMutableBufferPointer { (buffer) throws(SystemCallError) in
      try read(into: UnsafeMutableRawBufferPointer(buffer), at: offset)
    }
    bytes.removeLast(count - done)
    return bytes
  }

  /// - Parameter offset: nil writes at the current position.
  public func write(_ buffer: UnsafeRawBufferPointer, at offset: Int? = nil) throws(SystemCallError)
  {
    var done = 0
    while done < buffer.count {
      let (start, rest) = (buffer.baseAddress! + done, buffer.count - done)
      let count = try call("write") { descriptor in
        offset.map { pwrite(descriptor, start, rest, $0 + done) }
          ?? Self.writeWhenReady(descriptor, start, rest)
      }
      guard count > 0 else { throw SystemCallError("write", path, errno: ENOSPC) }
      done += count
    }
  }

  public func write(_ bytes: Bytes, at offset: Int? = nil) throws(SystemCallError) {
    try bytes.withBuffer { (buffer) throws(SystemCallError) in try write(buffer, at: offset) }
  }

  /// A terminal or a pipe may be non-blocking, even because another program has made it so.
  private static func writeWhenReady(
    _ descriptor: Int32, _ start: UnsafeRawPointer, _ count: Int
  ) -> Int {
    while true {
      let written = Glibc.write(descriptor, start, count)
      guard written < 0, errno == EAGAIN else { return written }
      var waiting = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
      poll(&waiting, 1, -1)
    }
  }

  public func truncate(to count: Int) throws(SystemCallError) {
    try call("ftruncate") { ftruncate($0, count) }
  }

  // MARK: Durability

  /// Makes the content and the size durable.
  public func syncData() throws(SystemCallError) { try call("fdatasync") { fdatasync($0) } }

  /// Also makes the rest of the inode durable, such as its link count, or a directory's names.
  public func sync() throws(SystemCallError) { try call("fsync") { fsync($0) } }

  // MARK: System calls

  @discardableResult
  func call<Result: SignedInteger>(
    _ name: String, _ body: (Int32) -> Result
  ) throws(SystemCallError) -> Result {
    try Self.call(name, path) { body(descriptor) }
  }

  private static func call<Result: SignedInteger>(
    _ name: String, _ path: String, _ body: () -> Result
  ) throws(SystemCallError) -> Result {
    while true {
      let result = body()
      if result >= 0 { return result }
      guard errno == EINTR else { throw SystemCallError(name, path) }
    }
  }
}
