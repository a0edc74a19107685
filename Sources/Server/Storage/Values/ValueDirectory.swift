import ApusBase
import Glibc
import Synchronization

/// The value files at one moment. None of them is deleted while somebody holds this.
struct ValueFiles: Sendable {
  let directory: String
  fileprivate(set) var all: [ValueFile.Number: ValueFile] = [:]

  func file(of place: ValuePlace) throws(BackendError) -> ValueFile {
    guard let file = all[place.file] else {
      throw .missing(file: "\(directory)/\(ValueFile.Name.stem(place.file)).*")
    }
    return file
  }

  func value(at place: ValuePlace) throws(BackendError) -> UnsafeRawBufferPointer {
    try file(of: place).value(at: place)
  }
}

/// Which value files there are: changed by the store's writer, looked at by readers on any thread.
///
/// A file is added before the first commit that refers to it, and taken out after the last.
final class ValueDirectory: Sendable {
  let path: String
  private let current: Mutex<ValueFiles>
  private let lastNumber: Atomic<ValueFile.Number>

  init(_ path: String) throws(BackendError) {
    var files = ValueFiles(directory: path)
    for name in try onDisk(Directory.names(path)).compactMap(ValueFile.Name.parse) {
      files.all[name.number] = try ValueFile(
        name, onDisk(File("\(path)/\(name)", O_RDONLY)))
    }
    self.path = path
    lastNumber = Atomic(files.all.keys.max() ?? 0)
    current = Mutex(files)
  }

  var files: ValueFiles { current.withLock { $0 } }

  /// Returns the files that match the read transaction that `begin` starts.
  func files(for begin: () throws(BackendError) -> Void) throws(BackendError) -> ValueFiles {
    try current.withLock { (files) throws(BackendError) in
      try begin()
      return files
    }
  }

  /// - Parameter make: puts a file at the path, and opens it.
  /// - Returns: a file whose name is durable.
  func add(
    _ kind: ValueFile.Kind, capacity: Int, make: (String) throws(BackendError) -> File
  ) throws(BackendError) -> ValueFile {
    let name = ValueFile.Name(number: lastNumber.add(1, ordering: .relaxed).newValue, kind: kind)
    do throws(BackendError) {
      let file = try ValueFile(name, make("\(path)/\(name)"), capacity: capacity)
      try onDisk(DurableDirectory.sync(path))
      current.withLock { $0.all[name.number] = file }
      return file
    } catch {
      try? FileSystem.remove("\(path)/\(name)")
      throw error
    }
  }

  /// Hard-links a WAL segment or a snapshot into this directory. Returns nil if it is on another
  /// file system, or hard links are not supported (link(2): EXDEV, EPERM).
  func link(_ source: String, capacity: Int = 0) throws(BackendError) -> ValueFile? {
    do throws(BackendError) {
      return try add(.segment, capacity: capacity) { (path) throws(BackendError) in
        try onDisk(FileSystem.link(source, to: path))
        let file = try onDisk(File(path, O_RDONLY))
        // The link count is stored in the inode, so syncing the directory is not enough.
        try onDisk(file.sync())
        return file
      }
    } catch {
      if case .ioFailure(_, "link", _) = error { return nil }
      throw error
    }
  }

  /// Deletes a file that no commit has ever referred to.
  func discard(_ number: ValueFile.Number) {
    if let file = takeOut(number) { try? FileSystem.remove(file.path) }
  }

  func takeOut(_ number: ValueFile.Number) -> ValueFile? {
    current.withLock { $0.all.removeValue(forKey: number) }
  }
}
