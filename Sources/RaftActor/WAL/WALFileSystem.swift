import ApusActors
public import ApusBase
import CApusIntrinsics
import Glibc

/// The file operations that the log needs: the seam for fault injection and simulated disks.
///
/// One witness call per system call costs nothing beside the call, so the log holds an existential
/// and stays free of generic parameters. Implementations may return short counts and `EINTR`; the
/// log retries both. Paths are absolute or relative to the working directory.
public protocol WALFileSystem {
  /// Opens for reading and writing; with `create`, makes the file (mode 0600) if it is not there.
  func open(_ path: String, create: Bool) throws(SystemCallError) -> Int32
  func openForReading(_ path: String) throws(SystemCallError) -> Int32
  /// Opens an existing file with `O_DIRECT`, or returns nil if that is not possible. Writes must
  /// consist of whole blocks, in block-aligned memory.
  func openDirect(_ path: String) -> Int32?
  func close(_ file: Int32)
  func read(
    _ file: Int32, into buffer: UnsafeMutableRawBufferPointer, at offset: Int
  ) throws(SystemCallError) -> Int
  func write(
    _ file: Int32, _ bytes: UnsafeRawBufferPointer, at offset: Int
  ) throws(SystemCallError) -> Int
  /// Preallocates `range` so that it reads as zeros, without writing them. The range may extend the
  /// file, and its old content is lost. The change is durable after the next sync.
  /// - Returns: false if the file system does not support it.
  func reserveZeros(_ file: Int32, _ range: Range<Int>) throws(SystemCallError) -> Bool
  /// Makes written bytes and the size durable (`fdatasync`).
  func sync(_ file: Int32) throws(SystemCallError)
  func truncate(_ file: Int32, to count: Int) throws(SystemCallError)
  func size(_ file: Int32) throws(SystemCallError) -> Int
  /// The offset from which the rest of the file is a hole and reads as zeros. Nil if the file
  /// system does not report holes.
  func endOfData(_ file: Int32) -> Int?
  /// Takes an exclusive lock that lives as long as the open file; false if another has it.
  func lock(_ file: Int32) throws(SystemCallError) -> Bool

  func exists(_ path: String) throws(SystemCallError) -> Bool
  /// Whether the link count shows a hard link to the file. Some file systems always report 1, so
  /// false does not prove that a file's content may be destroyed.
  func hasOtherName(_ path: String) -> Bool
  /// How much this process may still write to the disk of `directory`; nil if that is unknown.
  func freeBytes(_ directory: String) -> Int?
  /// Names in a directory, in any order.
  func list(_ directory: String) throws(SystemCallError) -> [String]
  /// Makes a directory and all above it, durably; one that exists is no error, and its name is made
  /// durable all the same.
  func makeDirectory(_ path: String) throws(SystemCallError)
  func rename(_ from: String, to: String) throws(SystemCallError)
  func remove(_ path: String) throws(SystemCallError)
  /// Makes names created, renamed and removed in a directory durable.
  func syncDirectory(_ path: String) throws(SystemCallError)

  /// The clock by which syncs are timed. It stands still by default, so that simulated runs repeat.
  var syncClock: Instant { get }
}

extension WALFileSystem {
  public var syncClock: Instant { .zero }
  public func endOfData(_ file: Int32) -> Int? { nil }
  public func freeBytes(_ directory: String) -> Int? { nil }
}

/// The real file system, through the operations of `Base`.
public struct PosixFileSystem: WALFileSystem, Sendable {
  // F_OFD_SETLK: owned by the open file, so that it also excludes a second log in this process and
  // is not dropped when another descriptor of the file is closed. etcd uses the same.
  private static let setOpenFileLock: Int32 = 37
  /// SEEK_DATA, SEEK_HOLE and O_DIRECT, which the C library only shows to programs that ask for GNU's extensions.
  private static let seek: (data: Int32, hole: Int32) = (3, 4)
  #if arch(arm64)
    private static let direct: Int32 = 0o200000
  #else
    private static let direct: Int32 = 0o40000
  #endif

  public init() {}

  public var syncClock: Instant { .now }

  public func open(_ path: String, create: Bool) throws(SystemCallError) -> Int32 {
    try check("open", path, Glibc.open(path, O_RDWR | O_CLOEXEC | (create ? O_CREAT : 0), 0o600))
  }

  public func openForReading(_ path: String) throws(SystemCallError) -> Int32 {
    try check("open", path, Glibc.open(path, O_RDONLY | O_CLOEXEC))
  }

  public func openDirect(_ path: String) -> Int32? {
    let file = Glibc.open(path, O_RDWR | O_CLOEXEC | Self.direct)
    return file < 0 ? nil : file
  }

  /// A new child process can still have a copy of the descriptor, which would keep the lock (fcntl(2)).
  public func close(_ file: Int32) {
    _ = setLock(F_UNLCK, on: file)
    _ = Glibc.close(file)
  }

  public func read(
    _ file: Int32, into buffer: UnsafeMutableRawBufferPointer, at offset: Int
  ) throws(SystemCallError) -> Int {
    try check("read", file, pread(file, buffer.baseAddress, buffer.count, offset))
  }

  public func write(
    _ file: Int32, _ bytes: UnsafeRawBufferPointer, at offset: Int
  ) throws(SystemCallError) -> Int {
    try check("write", file, pwrite(file, bytes.baseAddress, bytes.count, offset))
  }

  public func reserveZeros(_ file: Int32, _ range: Range<Int>) throws(SystemCallError) -> Bool {
    let code = apus_reserve_zeros(file, Int64(range.lowerBound), Int64(range.count))
    if code == EOPNOTSUPP || code == ENOSYS || code == EINVAL { return false }
    if code != 0 { throw failure("fallocate", file, code) }
    return true
  }

  public func sync(_ file: Int32) throws(SystemCallError) {
    _ = try check("sync", file, fdatasync(file))
  }

  public func truncate(_ file: Int32, to count: Int) throws(SystemCallError) {
    _ = try check("truncate", file, ftruncate(file, count))
  }

  public func size(_ file: Int32) throws(SystemCallError) -> Int {
    try File(unowned: file).byteCount()
  }

  /// Preallocated space counts as a hole until it is written (lseek(2), "Seeking file data and
  /// holes").
  public func endOfData(_ file: Int32) -> Int? {
    var end = 0
    while case let start = lseek(file, end, Self.seek.data), start >= 0 {
      end = lseek(file, start, Self.seek.hole)
      guard end > start else { return nil }
    }
    return errno == ENXIO ? end : nil
  }

  public func lock(_ file: Int32) throws(SystemCallError) -> Bool {
    if setLock(F_WRLCK, on: file) == 0 { return true }
    if errno == EAGAIN || errno == EACCES { return false }
    throw failure("lock", file, errno)
  }

  private func setLock(_ type: Int32, on file: Int32) -> Int32 {
    var request = flock()
    request.l_type = Int16(truncatingIfNeeded: type)
    request.l_whence = Int16(SEEK_SET)
    return withUnsafeMutablePointer(to: &request) {
      fcntl(file, Self.setOpenFileLock, UnsafeMutableRawPointer($0))
    }
  }

  public func exists(_ path: String) throws(SystemCallError) -> Bool {
    try FileSystem.exists(path)
  }

  public func hasOtherName(_ path: String) -> Bool { FileSystem.mayHaveOtherName(path) }

  public func freeBytes(_ directory: String) -> Int? { Directory.usableBytes(at: directory) }

  public func list(_ directory: String) throws(SystemCallError) -> [String] {
    try Directory.names(directory)
  }

  public func makeDirectory(_ path: String) throws(SystemCallError) {
    try DurableDirectory.make(path)
  }

  public func rename(_ from: String, to: String) throws(SystemCallError) {
    try FileSystem.rename(from, to: to)
  }

  public func remove(_ path: String) throws(SystemCallError) {
    do { try UnlinkedFile.remove(path, syncing: Path.directory(of: path)) } catch {
      guard error.errno == EISDIR || error.errno == EPERM else { throw error }
      guard rmdir(path) == 0 else { throw SystemCallError("remove", path) }
    }
  }

  public func syncDirectory(_ path: String) throws(SystemCallError) {
    try DurableDirectory.sync(path)
  }

  private func check(_ call: String, _ path: String, _ result: Int32) throws(SystemCallError)
    -> Int32
  {
    if result < 0 { throw SystemCallError(call, path) }
    return result
  }

  private func check<Value: SignedInteger>(
    _ call: StaticString, _ file: Int32, _ result: Value
  ) throws(SystemCallError) -> Value {
    if result < 0 { throw failure(call, file, errno) }
    return result
  }

  /// Only the caller knows the path of an open file, and puts it into its own error.
  @inline(never)
  private func failure(_ call: StaticString, _ file: Int32, _ code: Int32) -> SystemCallError {
    SystemCallError("\(call)", "descriptor \(file)", errno: code)
  }
}
