import Foundation

/// A directory that disappears with its owner.
public final class ScratchDirectory {
  public let path: String

  public init() throws {
    let base = FileManager.default.temporaryDirectory
      .appendingPathComponent("apus-test-\(UUID().uuidString)")
    try FileManager.default.createDirectory(at: base, withIntermediateDirectories: true)
    path = base.path
  }

  deinit { try? FileManager.default.removeItem(atPath: path) }

  public func file(_ name: String) -> String { path + "/" + name }
}
