import ApusBase

extension Backend {
  /// Moves the files of a store that is not open into `target`, and so leaves a blank store.
  /// What `target` held is deleted.
  ///
  /// The LMDB file goes first. After a crash, a blank store treats the remaining value files as
  /// garbage, whereas the old one would lack its values.
  public static func setAside(directory: String, into target: String) throws {
    let owner = try DirectoryLock(directory: directory)
    defer { withExtendedLifetime(owner) {} }
    func move(_ names: [String]) throws(BackendError) {
      for name in names { try FileSystem.rename("\(directory)/\(name)", to: "\(target)/\(name)") }
      try FileSystem.syncDirectory(target)
      try FileSystem.syncDirectory(directory)
    }
    let hasDatabase = exists(directory: directory)
    if hasDatabase { try Directory.removeAll(target) }
    try FileSystem.makeDirectory(target)
    if hasDatabase { try move([StoreFile.data]) }
    try move(FileSystem.names(in: directory).filter { ValueFile.Name.parse($0) != nil })
  }
}
