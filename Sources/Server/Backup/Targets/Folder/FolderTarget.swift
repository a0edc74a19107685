import ApusBase
import Glibc

/// Keeps each object as a file below one directory, which may be on a network file system.
struct FolderTarget: BackupTarget {
  private let folder: Folder
  private let cancellation = Cancellation()

  init(path: String) { folder = Folder(root: path) }

  var description: String { "file://" + folder.root }

  func create(_ name: String) throws(TargetError) -> any ObjectWriter {
    try ObjectName.check(name)
    let file = try cancellation.run { [folder] () throws(TargetError) in
      try folder.createIncompleteFile()
    }
    return FileWriter(file: file, name: name, folder: folder, cancellation: cancellation)
  }

  func open(_ name: String) throws(TargetError) -> any ObjectReader {
    try ObjectName.check(name)
    let file = try cancellation.run { [folder] () throws(TargetError) in try folder.open(name) }
    return FileReader(file: file, cancellation: cancellation)
  }

  func list(prefix: String, recursive: Bool) throws(TargetError) -> TargetListing {
    try cancellation.run { [folder] () throws(TargetError) in
      try folder.list(prefix: prefix, recursive: recursive)
    }
  }

  func delete(_ name: String) throws(TargetError) {
    try ObjectName.check(name)
    try cancellation.run { [folder] () throws(TargetError) in try folder.delete(name) }
  }

  func sharesFileSystem(with path: String) throws(TargetError) -> Bool {
    try cancellation.run { [folder] () throws(TargetError) in
      try Folder.device(of: folder.root) == Folder.device(of: path)
    }
  }

  func cancel() { cancellation.cancel() }
}

/// How much one system call reads or writes.
private let blockBytes = 1 << 20

private final class FileWriter: ObjectWriter {
  private var file: FolderFile?
  private let name: String
  private let folder: Folder
  private let cancellation: Cancellation
  private var buffer = Bytes()
  private var slices = SlicedSync()

  init(file: FolderFile, name: String, folder: Folder, cancellation: Cancellation) {
    self.file = file
    self.name = name
    self.folder = folder
    self.cancellation = cancellation
  }

  deinit { discard() }

  func write(_ bytes: Bytes) throws(TargetError) {
    buffer += bytes
    guard buffer.count >= blockBytes else { return }
    // The folder may share a disk with the WAL, whose syncs must not wait for a whole snapshot.
    slices = try flush { [slices, count = buffer.count] file throws(TargetError) in
      var slices = slices
      try slices.wrote(count, sync: file.sync)
      return slices
    }
  }

  func finish() throws(TargetError) {
    try flush { [folder, name] file throws(TargetError) in try folder.publish(file, as: name) }
    discard()
  }

  private func flush<Value: Sendable>(
    then next: @escaping @Sendable (FolderFile) throws(TargetError) -> Value
  ) throws(TargetError) -> Value {
    guard let file else { throw .closed(name) }
    defer { buffer = [] }
    do {
      return try cancellation.run { [buffer] () throws(TargetError) in
        try file.write(buffer)
        return try next(file)
      }
    } catch {
      discard()
      throw error
    }
  }

  private func discard() { file.take()?.close(deleting: true) }
}

private final class FileReader: ObjectReader {
  private let file: FolderFile
  private let cancellation: Cancellation

  init(file: FolderFile, cancellation: Cancellation) {
    self.file = file
    self.cancellation = cancellation
  }

  deinit { file.close(deleting: false) }

  func read() throws(TargetError) -> Bytes? {
    let bytes = try cancellation.run { [file] () throws(TargetError) in
      try file.read(atMost: blockBytes)
    }
    return bytes.isEmpty ? nil : bytes
  }
}
