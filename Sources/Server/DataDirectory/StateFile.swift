public import ApusBase
import FoundationEssentials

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
    try WholeFile.replace(path, with: Bytes(try JSONEncoder().encode(value)))
  }

  public func remove() throws(SystemCallError) {
    guard exists else { return }
    try Directory.removeAll(path)
    try DurableDirectory.syncName(of: path)
  }
}
