public import ApusBase
import ApusScheduling
import CApusLibUV
import Glibc
import Synchronization

/// An open file that has been unlinked. It is closed when this object is destroyed.
///
/// The thread that drops the last reference to a file frees its pages and blocks (unlink(2)). For a
/// large file that takes 100 ms or more. Meanwhile, syncs of other files wait for the journal, or
/// for the disk to discard the blocks.
public final class UnlinkedFile: Sendable {
  /// The number of bytes that can be freed at once without a noticeable stall.
  public static let sliceBytes = 2 << 20
  /// With less free disk space than this, a file is freed at once, because a write may be waiting
  /// for the space.
  private static let roomBytesMin = 1 << 30
  private static let thread = try? ThreadExecutor(name: "apus-unlink")
  /// The number of files that are still to be freed. Above `waitingMax`, each is freed in one step.
  private static let waiting = Atomic(0)
  private static let waitingMax = 32
  /// F_SETSIG and F_SETLEASE, which the C library declares only with GNU extensions.
  private static let command: (setSignal: Int32, setLease: Int32) = (10, 1024)

  public let file: File

  public init(_ file: consuming File) { self.file = file }

  /// Truncates the file by `bytes`, unless anyone else can still read it.
  ///
  /// - Returns: true when there is nothing more to truncate. Closing the file frees the rest.
  public func shrink(by bytes: Int) -> Bool {
    guard Self.canProveSoleUse(on: FileSystemKind(of: file.descriptor)),
      let status = try? file.status(), status.linkCount == 0,
      status.byteCount > bytes, !isOpenElsewhere
    else { return true }
    return (try? file.truncate(to: status.byteCount - bytes)) == nil
  }

  /// Truncates the file slice by slice, and blocks the thread meanwhile.
  public func shrinkGradually(while hasTime: () -> Bool = { true }) {
    while hasTime() {
      let start = Instant.now
      if shrink(by: Self.sliceBytes) { return }
      blockThread(for: Limits.freeing.rest(after: .now - start))
    }
  }

  /// Whether the kernel knows every name and every reader of a file. It does not on FUSE and
  /// network file systems, and on overlayfs a mapping holds only the underlying file open.
  private static func canProveSoleUse(on kind: FileSystemKind) -> Bool {
    kind.hasCoherentHardLinks && kind != .overlay
  }

  /// A write lease is granted only if no other open file or mapping refers to the file (fcntl(2),
  /// "Leases"). Any failure counts as a reader, such as `tar` making a backup.
  private var isOpenElsewhere: Bool {
    // Opening the file during the lease signals this process. SIGURG is ignored; SIGIO would kill.
    guard fcntl(file.descriptor, Self.command.setSignal, SIGURG) == 0,
      fcntl(file.descriptor, Self.command.setLease, F_WRLCK) == 0
    else { return true }
    return fcntl(file.descriptor, Self.command.setLease, F_UNLCK) != 0
  }

  /// Removes a file, which must exist. A large one is freed gradually on a background thread.
  ///
  /// - Parameter directory: the file's directory. If given, it is synced before the file is
  ///   truncated, so that a crash cannot bring the file back with only part of its content.
  public static func remove(_ path: String, syncing directory: String? = nil)
    throws(SystemCallError)
  {
    guard let status = try? FileStatus(path, followingLinks: false), status.byteCount > sliceBytes,
      status.linkCount == 1, canProveSoleUse(on: FileSystemKind(at: path)),
      Directory.freeBytes(at: path) ?? 0 >= roomBytesMin, let thread,
      let opened = try? File(path, O_WRONLY)
    else { return try FileSystem.removeExisting(path) }
    let file = UnlinkedFile(opened)
    try FileSystem.removeExisting(path)
    if let directory { try DurableDirectory.sync(directory) }
    waiting.add(1, ordering: .relaxed)
    thread.execute {
      file.shrinkGradually { waiting.load(ordering: .relaxed) <= waitingMax }
      waiting.subtract(1, ordering: .relaxed)
    }
  }
}
