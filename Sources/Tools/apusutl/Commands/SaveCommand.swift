// snapshot save, of a member that is stopped

import ApusCommandKit
import ApusConfiguration
import ApusDataDirectory
import ApusSnapshotCommands

enum SaveCommand {
  static let spec = CommandSpec(
    "save", "<filename> --data-dir {dir}", "Saves a snapshot of a stopped member",
    details:
      "The file is like one that a client saves. It includes every entry of the member's WAL,\n"
      + "also writes whose outcome no client has learnt. The data directory is not changed.",
    flags: [
      FlagSpec("data-dir", .string, "", "Required. Data directory of the member").required,
      FlagSpec("wal-dir", .string, "", "WAL directory of the member (default: inside --data-dir)"),
      LossPolicy.flag,
    ],
    action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw .badArguments("snapshot save requires exactly one argument")
    }
    let path = call.positionals[0]
    let layout = MemberDirectory(
      call.flags.string("data-dir"), walDirectory: call.flags.string("wal-dir"))
    let member = try StoppedMember(layout, timeout: call.flags.duration("timeout"))
    try member.withStore(scratch: path + ".store.part") { directory, backend in
      var snapshot = OfflineSnapshot(backend: backend, console: call.console)
      try snapshot.replay(layout.wal, problem: directory.problem, LossPolicy(call))
      try snapshot.save(to: path)
    }
    call.console.print("Snapshot saved at \(path)")
  }
}
