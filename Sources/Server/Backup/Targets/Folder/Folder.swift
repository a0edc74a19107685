import ApusBase
import Glibc

/// The system calls behind ``FolderTarget``. Several processes may use one folder at once.
struct Folder: Sendable {
  /// An incomplete file that was not written for this long belongs to a process that has died.
  private static let abandonedAfter = Duration.seconds(24 * 3600)

  let root: String

  private var incomplete: String { Path.join(root, ".incomplete") }

  /// The file system on which a path is, or would be created.
  static func device(of path: String) throws(TargetError) -> UInt64? {
    let status: FileStatus?
    do { status = try FileStatus(path) } catch { throw TargetError(error) }
    let parent = Path.directory(of: path)
    return status != nil || parent == path ? status?.identity.device : try device(of: parent)
  }

  func createIncompleteFile() throws(TargetError) -> FolderFile {
    do {
      if try !FileSystem.exists(incomplete) { try DurableDirectory.make(incomplete) }
      for name in try Directory.names(incomplete) { deleteIfAbandoned(Path.join(incomplete, name)) }
    } catch {
      throw TargetError(error)
    }
    let name = NumberText.padded(UInt64.random(in: 0 ... .max), 16, radix: 16)
    return try FolderFile(Path.join(incomplete, name), flags: O_WRONLY | O_CREAT | O_EXCL)
  }

  private func deleteIfAbandoned(_ path: String) {
    guard let status = try? FileStatus(path, followingLinks: false) else { return }
    if WallClock.now - status.modified > Self.abandonedAfter { try? FileSystem.remove(path) }
  }

  /// Gives a file its name, unless the name is taken, and makes both durable.
  func publish(_ file: FolderFile, as name: String) throws(TargetError) {
    try file.sync()
    let path = Path.join(root, name)
    let directory = Path.directory(of: path)
    do { try link(file, to: path) } catch {
      // `delete` on another thread or member may have removed the directory while it was empty.
      guard (try? FileSystem.exists(directory)) == false else { throw error }
      try link(file, to: path)
    }
    do { try DurableDirectory.sync(directory) } catch { throw TargetError(error) }
  }

  private func link(_ file: FolderFile, to path: String) throws(TargetError) {
    do { try DurableDirectory.make(Path.directory(of: path)) } catch { throw TargetError(error) }
    do throws(SystemCallError) {
      // Unlike rename(2), link(2) never replaces a file.
      do { try FileSystem.link(file.path, to: path) } catch {
        // Some SMB and FUSE file systems have no hard links.
        guard [EPERM, EOPNOTSUPP, ENOSYS].contains(error.errno) else { throw error }
        try FileSystem.rename(file.path, to: path)
      }
    } catch {
      if error.errno != EEXIST { throw TargetError(error) }
    }
  }

  func open(_ name: String) throws(TargetError) -> FolderFile {
    try FolderFile(Path.join(root, name), flags: O_RDONLY)
  }

  /// Also deletes the directories that this leaves empty.
  func delete(_ name: String) throws(TargetError) {
    do { try FileSystem.remove(Path.join(root, name)) } catch { throw TargetError(error) }
    var directory = Path.directory(of: name)
    while directory != ".", Directory.removeIfEmpty(Path.join(root, directory)) {
      directory = Path.directory(of: directory)
    }
  }

  func list(prefix: String, recursive: Bool) throws(TargetError) -> TargetListing {
    var listing = TargetListing()
    try collect(below: "", prefix: prefix, recursive: recursive, into: &listing)
    return listing.sorted()
  }

  /// - Parameter directory: empty, or a name that ends with a slash.
  private func collect(
    below directory: String, prefix: String, recursive: Bool, into listing: inout TargetListing
  ) throws(TargetError) {
    let entries: [String]
    do { entries = try Directory.names(Path.join(root, directory)) } catch {
      if error.errno == ENOENT { return }
      throw TargetError(error)
    }
    // The root of an ext4 volume has `lost+found`, which only root may read.
    for entry in entries where ObjectName.isValid(entry) && directory + entry != "lost+found" {
      let name = directory + entry
      let matches = name.utf8.starts(with: prefix.utf8)
      guard matches || prefix.utf8.starts(with: (name + "/").utf8) else { continue }
      let status: FileStatus?
      do { status = try FileStatus(Path.join(root, name)) } catch { throw TargetError(error) }
      if status?.kind == .directory {
        if matches, !recursive {
          listing.folders.append(name + "/")
        } else {
          try collect(below: name + "/", prefix: prefix, recursive: recursive, into: &listing)
        }
      } else if matches, let status, status.kind == .regular {
        let time = status.modified.wholeMilliseconds
        listing.objects.append(
          StoredObject(name: name, byteCount: Int64(status.byteCount), time: max(time, 0)))
      }
    }
  }
}
