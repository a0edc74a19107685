package import ApusBase

/// A thread of this process, which may end at any time.
package struct ProcessThread: Hashable {
  private static let folder = "/proc/self/task"

  package let id: Int32

  package static func all() throws(SystemCallError) -> [ProcessThread] {
    try Directory.names(folder).compactMap { Int32($0) }.sorted().map { ProcessThread(id: $0) }
  }

  package var path: String { "\(Self.folder)/\(id)" }

  package var name: String {
    (try? WholeFile.read("\(path)/comm")).map { String(decoding: $0.dropLast(), as: UTF8.self) }
      ?? "?"
  }
}
