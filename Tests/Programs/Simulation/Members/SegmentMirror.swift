import ApusBase
import Glibc

/// Real files that hold what a ``SimulatedFileSystem`` has of a log's segments, for a store to link and map.
///
/// A file stays the same one under all its names: what the log writes to it later, and what a power cut takes, the store sees.
struct SegmentMirror: Sendable {
  /// The log's, under the same path on both disks.
  private let directory: String
  /// By the simulated disk's numbers of files.
  private var contents: [Int: Bytes] = [:]
  private var names: [String: Int] = [:]

  init(directory: String) {
    self.directory = directory
    mkdir(directory, 0o700)
  }

  /// - Parameter live: all names of the simulated disk.
  mutating func update(names live: [String: Int], content: (Int) -> Bytes) {
    let segments = live.filter { $0.key.hasSuffix(".wal") }
    for file in Set(contents.keys).union(segments.values) where contents[file] != content(file) {
      contents[file] = content(file)
      do { try WholeFile.write(content(file), to: path(of: file)) } catch {
        preconditionFailure("a segment cannot be mirrored: \(error)")
      }
    }
    for (name, file) in names where segments[name] != file { unlink(name) }
    for (name, file) in segments where names[name] != file { link(path(of: file), name) }
    names = segments
  }

  /// Whether a store has a name for it.
  func isShared(_ file: Int) -> Bool {
    var status = stat()
    return stat(path(of: file), &status) == 0
      && status.st_nlink > 1 + names.values.count { $0 == file }
  }

  private func path(of file: Int) -> String { "\(directory)/file-\(file)" }
}
