public import ApusBase
import Glibc
public import RaftActor

extension PosixFileSystem {
  /// Makes a file durable; its name is not yet.
  func write(_ bytes: Bytes, to path: String) throws(SystemCallError) {
    let file = try open(path, create: true)
    defer { close(file) }
    try bytes.withBuffer { (bytes) throws(SystemCallError) in
      var done = 0
      while done < bytes.count {
        done += try write(file, UnsafeRawBufferPointer(rebasing: bytes[done...]), at: done)
      }
    }
    try sync(file)
  }

  /// Renames a file or directory, and makes the new name durable.
  public func move(_ path: String, to place: String) throws(SystemCallError) {
    try rename(path, to: place)
    try syncDirectory(Path.directory(of: place))
  }
}
