import ApusStorage
import FoundationEssentials

@testable import StoreActor

/// A snapshot of an empty store.
enum TestSnapshot {
  static func make() throws -> SnapshotSource {
    let folder = FileManager.default.temporaryDirectory.appending(
      path: "apus-snapshot-\(UInt64.random(in: .min ... .max))")
    try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    // What is open stays readable.
    defer { try? FileManager.default.removeItem(at: folder) }
    let backend = try Backend.create(
      directory: folder.path, options: BackendOptions(mapBytes: 1 << 24, noSync: true))
    return try backend.makeSnapshotSource(SnapshotOverrides())
  }
}
