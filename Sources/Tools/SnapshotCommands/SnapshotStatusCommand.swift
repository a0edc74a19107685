// snapshot status

import ApusBase
public import ApusCommandKit
import ApusStorage
import StoreActor

public enum SnapshotStatusCommand {
  public static let spec = CommandSpec(
    "status", "<filename>", "Checks and describes a snapshot file",
    details: "Checks a snapshot file, and prints its hash, revision, number of keys and size.",
    action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw .badArguments("snapshot status requires exactly one argument")
    }
    let path = call.positionals[0]
    try requireFile(path)
    let format = try call.outputFormat()
    let status: SnapshotStatus
    let bar = ProgressBar("reading \(path)", total: SnapshotFile.bytesToRead(of: path))
    do throws(BackendError) {
      status = try SnapshotStatus(path: path, progress: bar.advance)
    } catch {
      bar.clear()
      throw CommandFailure(error)
    }
    bar.clear()
    try FileReport([
      .init(
        column: "hash", field: "Hash", json: "hash", status.hash,
        shown: String(status.hash, radix: 16)),
      .init(column: "revision", field: "Revision", json: "revision", status.revision),
      .init(column: "total keys", field: "Keys", json: "totalKey", status.keyCount),
      .init(
        column: "total size", field: "Size", json: "totalSize", status.byteCount,
        shown: NumberText.size(Int64(status.byteCount))),
      .init(column: "version", field: "Version", json: "version", text: status.storageVersion),
    ]).print(format, to: call.console)
  }
}
