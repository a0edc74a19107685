import ApusBase
import Glibc

/// What all hard links of a file have in common (inode(7)).
public struct FileIdentity: Hashable, Sendable {
  private let device: dev_t
  private let inode: ino_t

  init(_ status: stat) { (device, inode) = (status.st_dev, status.st_ino) }

  /// Follows symbolic links, as opening the file does. Returns nil if the path leads to no file.
  init?(path: String) throws(BackendError) {
    var status = stat()
    guard stat(path, &status) == 0 else {
      if errno == ENOENT || errno == ENOTDIR || errno == ELOOP { return nil }
      throw .system(path, "stat", errno)
    }
    self.init(status)
  }
}

extension Backend {
  /// The files that take their space whether or not they are pinned. Link counts cannot tell that,
  /// because the store may have linked one WAL segment several times.
  public func filesInUse(walDirectory: String?) throws(BackendError) -> Set<FileIdentity> {
    var files = Set(values.files.all.values.map(\.identity))
    guard let walDirectory else { return files }
    for name in try FileSystem.names(in: walDirectory) {
      if let segment = try FileIdentity(path: "\(walDirectory)/\(name)") { files.insert(segment) }
    }
    return files
  }
}
