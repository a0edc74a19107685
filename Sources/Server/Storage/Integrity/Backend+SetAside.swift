import ApusBase
import Glibc

extension Backend {
  /// Moves the files of a store that is not open into `target`, and so leaves a blank store.
  ///
  /// The LMDB file goes first. After a crash, a blank store treats the remaining value files as
  /// garbage, whereas the old one would lack its values. So that the moved store keeps them too,
  /// they are linked beforehand, where the file system can do that.
  public static func setAside(directory: String, into target: String) throws {
    let owner = try DirectoryLock(directory: directory)
    defer { withExtendedLifetime(owner) {} }
    func move(_ names: [String]) throws(BackendError) {
      for name in names { try FileSystem.rename("\(directory)/\(name)", to: "\(target)/\(name)") }
      try FileSystem.syncDirectory(target)
      try FileSystem.syncDirectory(directory)
    }
    try FileSystem.makeDirectory(target)
    let values = try FileSystem.names(in: directory).filter { ValueFile.Name.parse($0) != nil }
    let linked = Set(values.filter { link("\(directory)/\($0)", "\(target)/\($0)") == 0 })
    try FileSystem.syncDirectory(target)
    if exists(directory: directory) { try move([StoreFile.data]) }
    for name in linked { try FileSystem.remove("\(directory)/\(name)") }
    try move(values.filter { !linked.contains($0) })
  }
}
