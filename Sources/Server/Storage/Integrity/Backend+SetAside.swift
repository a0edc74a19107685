import ApusBase

extension Backend {
  /// Moves the files of a store that is not open into `target`, and so leaves a blank store.
  ///
  /// The LMDB file goes first. After a crash, a blank store treats the remaining value files as
  /// garbage, whereas the old one would lack its values. So that the moved store keeps them too,
  /// they are linked beforehand, where the file system can do that.
  ///
  /// A crash can leave a folder of such links behind. Without hard links, it can split the old
  /// store's values between the two folders.
  public static func setAside(directory: String, into target: String) throws {
    let owner = try DirectoryLock(directory: directory)
    defer { withExtendedLifetime(owner) {} }
    func move(_ names: [String]) throws {
      for name in names { try FileSystem.rename("\(directory)/\(name)", to: "\(target)/\(name)") }
      try DurableDirectory.sync(target)
      try DurableDirectory.sync(directory)
    }
    try DurableDirectory.make(target)
    let values = try Directory.names(directory).filter { ValueFile.Name.parse($0) != nil }
    let linked = Set(
      values.filter { (try? FileSystem.link("\(directory)/\($0)", to: "\(target)/\($0)")) != nil })
    try DurableDirectory.sync(target)
    if try exists(directory: directory) { try move([StoreFile.data]) }
    for name in linked { try FileSystem.remove("\(directory)/\(name)") }
    try move(values.filter { !linked.contains($0) })
  }
}
