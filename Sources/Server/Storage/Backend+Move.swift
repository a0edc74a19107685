import ApusBase
import Glibc
import Synchronization

extension Backend {
  /// Applies `overrides` to a temporary store and renames its directory, which saves exporting and
  /// importing it. The files are durable on return, even with `noSync`, but the new name is not.
  /// Nothing can be written through this handle afterwards.
  ///
  /// - Returns: false if `place` is on another file system. The store can still be read then.
  public func move(to place: String, with overrides: SnapshotOverrides) throws(BackendError) -> Bool
  {
    let batch = try overrides.batch(for: makeReadView())
    try writer.withLock { (state) throws(BackendError) in
      guard !state.isUnusable else { throw .unusable(file: environment.path) }
      try write(batch, progress: nil, &state)
      state.isUnusable = true
    }
    do throws(SystemCallError) { try FileSystem.rename(directory, to: place) } catch {
      guard error.errno == EXDEV else { throw .system(directory, "rename", error.errno) }
      return false
    }
    for file in values.files.all.values {
      try onDisk(File("\(place)/\(file.name)", O_RDONLY).sync())
    }
    try environment.sync()
    try onDisk(DurableDirectory.sync(place))
    return true
  }
}
