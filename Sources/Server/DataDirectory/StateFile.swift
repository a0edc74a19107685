public import ApusBase
import FoundationEssentials
import Glibc

/// A small JSON file in a data directory.
public struct StateFile<Value: Codable>: Sendable {
  public let path: String

  public init(_ path: String) { self.path = path }

  public var exists: Bool { Path.exists(path) }

  /// Returns nil if the file is missing or damaged.
  public func read() -> Value? {
    try? JSONDecoder().decode(Value.self, from: Data(WholeFile.read(path, bytesMax: 1 << 20)))
  }

  /// Replaces the file atomically and durably.
  public func write(_ value: Value) throws {
    let temporary = path + ".tmp"
    try WholeFile.write(Bytes(try JSONEncoder().encode(value)), to: temporary)
    let file = open(temporary, O_WRONLY | O_CLOEXEC)
    defer { if file >= 0 { close(file) } }
    guard file >= 0, fsync(file) == 0, rename(temporary, path) == 0 else {
      throw StorageError.system("write", path)
    }
    try DurableDirectory.syncName(of: path)
  }

  public func remove() throws(PathError) {
    guard exists else { return }
    try Directory.removeAll(path)
    try DurableDirectory.syncName(of: path)
  }
}
