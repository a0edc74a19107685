import ApusBase
import Glibc

/// LMDB's lock file, which lists the readers of the database and holds the number of its newest
/// transaction. Nothing in it has to survive a restart.
///
/// LMDB writes it through a memory map, where a full disk causes SIGBUS instead of an error code.
/// So its blocks are preallocated. That does not help on btrfs, which allocates new blocks for
/// every write: there the table is in /dev/shm, and a symbolic link takes its place.
///
/// Two databases must never share a table, because the transaction number decides which meta page
/// is current (mdb.c, `mti_txnid`). Copying a directory also copies the link, so a table's name
/// records the directory that it was made for, and any other link is replaced, never followed.
struct ReaderTable {
  private static let name = "/readers"

  /// The table's path in /dev/shm, if it is there.
  private let target: String?

  /// Creates the table at `path`, or reuses the one that is there.
  ///
  /// - Precondition: the caller holds the directory's ``DirectoryLock``.
  init(path: String, byteCount: Int) throws(BackendError) {
    let prefix = Self.memoryPrefix(for: Path.directory(of: path))
    if let linked = try onDisk(FileSystem.linkTarget(path)) {
      if let prefix, linked.hasPrefix(prefix), linked.hasSuffix(Self.name),
        Self.allocateInMemory(linked, byteCount)
      {
        target = linked
        return
      }
      try onDisk(FileSystem.remove(path))
    }
    target = prefix.flatMap { Self.link(path, toNewTableUnder: $0, byteCount) }
    if target == nil { try Self.allocate(path, byteCount) }
  }

  /// Frees a table in memory. One that a killed process left behind is reused at the next start.
  func remove() {
    if let target { Self.removeFromMemory(target) }
  }

  /// How the paths of this directory's tables in memory begin; nil if they belong on the disk.
  /// Device and inode differ in every copy of the directory, btrfs snapshots included.
  private static func memoryPrefix(for directory: String) -> String? {
    guard FileSystemKind(at: directory) == .btrfs else { return nil }
    return (try? FileStatus(directory)?.identity).map { "/dev/shm/apus-\($0.device)-\($0.inode)-" }
  }

  /// - Returns: the new table's path, or nil if /dev/shm cannot be used.
  private static func link(
    _ path: String, toNewTableUnder prefix: String, _ byteCount: Int
  ) -> String? {
    guard let target = try? Directory.makeTemporary(prefix) + name else { return nil }
    if allocateInMemory(target, byteCount) {
      try? FileSystem.remove(path)
      if (try? FileSystem.makeSymbolicLink(path, to: target)) != nil { return target }
    }
    removeFromMemory(target)
    return nil
  }

  private static func allocateInMemory(_ target: String, _ byteCount: Int) -> Bool {
    mkdir(Path.directory(of: target), 0o700)
    return (try? allocate(target, byteCount)) != nil
  }

  private static func removeFromMemory(_ target: String) {
    try? FileSystem.remove(target)
    Directory.removeIfEmpty(Path.directory(of: target))
  }

  private static func allocate(_ path: String, _ byteCount: Int) throws(BackendError) {
    let file = try onDisk(File(path, O_RDWR | O_CREAT | O_NOFOLLOW))
    // A full XFS refuses to preallocate even the blocks that a file already has.
    let status = try onDisk(file.status())
    let hasBlocks = min(status.byteCount, status.allocatedBytes) >= byteCount
    let code = posix_fallocate(file.descriptor, 0, off_t(byteCount))
    guard code == 0 || hasBlocks && FileFailure(errno: code) == .noRoom else {
      throw .system(path, "allocate", code)
    }
  }
}
