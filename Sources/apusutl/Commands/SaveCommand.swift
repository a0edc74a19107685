// snapshot save, of a member that is stopped

import ApusCommandKit
import ApusConfiguration
import ApusMember
import ApusSnapshotCommands
import Glibc
import RaftActor
import StoreActor

enum SaveCommand {
  static let spec = CommandSpec(
    "save", "<filename> --data-dir {dir}", "Stores a snapshot of a member that is stopped",
    details: "The file is like one that a client saves, and holds what the member had applied.",
    flags: [FlagSpec("data-dir", .string, "", "Required. Data directory of the member").required],
    action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw .badArguments("snapshot save requires exactly one argument")
    }
    let path = call.positionals[0]
    let directory = MemberDirectory(call.flags.string("data-dir"))
    guard case .apus(let store) = try StoreLocation(of: directory) else {
      throw CommandFailure(
        CommandFailure.Code.error,
        "\(directory.path) is a member of etcd: \(directory.etcdStore) is a snapshot as it is "
          + "(restore it with --skip-hash-check)")
    }
    let part = path + ".part"
    do throws(BackendError) {
      let backend = try StoreLocation.open(store, timeout: call.flags.duration("timeout"))
      var overrides = SnapshotOverrides()
      overrides.setPortableVersion()
      let progress = GrowingFile("saving", path: part, total: backend.sizeInUseBytes)
      defer { progress.stop() }
      _ = try SnapshotFile.export(
        from: try backend.makeReadView(), to: part, overrides: overrides)
      try SnapshotFile.appendHash(to: part)
    } catch {
      unlink(part)
      throw CommandFailure(error)
    }
    do throws(SystemError) {
      try PosixFileSystem().move(part, to: path)
    } catch {
      unlink(part)
      throw .system("rename", part, error.code)
    }
    call.console.print("Snapshot saved at \(path)")
  }
}
