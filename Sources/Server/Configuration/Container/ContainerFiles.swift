import ApusBase
import Glibc

/// The queries that ``ContainerStart`` makes of the container's file system.
protocol ContainerFiles {
  func exists(_ path: String) -> Bool
  /// Whether the path is on another file system than the container's root.
  func isOnVolume(_ path: String) -> Bool
  func names(in directory: String) throws(SystemCallError) -> [String]
}

struct SystemContainerFiles: ContainerFiles {
  func exists(_ path: String) -> Bool { Path.exists(path) }

  func isOnVolume(_ path: String) -> Bool {
    var (root, status) = (stat(), stat())
    return stat("/", &root) == 0 && stat(path, &status) == 0 && status.st_dev != root.st_dev
  }

  func names(in directory: String) throws(SystemCallError) -> [String] {
    try Directory.names(directory)
  }
}
