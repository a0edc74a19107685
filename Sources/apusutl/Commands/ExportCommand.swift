// export

import ApusCommandKit
import ApusConfiguration
import ApusSnapshotCommands

enum ExportCommand {
  static let spec = CommandSpec(
    "export", "--data-dir {dir} --output-dir {dir}",
    "Makes a data directory for etcd of one of Apus",
    details: "Writes the data of a member that is stopped into a new directory, from which etcd\n"
      + "goes on as the same member of the same cluster. The member's own data stays as it is.",
    flags: [
      FlagSpec("data-dir", .string, "", "Required. Data directory of the member").required,
      FlagSpec("wal-dir", .string, "", "Its WAL directory (use --data-dir if none given)"),
      FlagSpec("output-dir", .string, "", "Required. The directory to be made").required,
      FlagSpec(
        "output-wal-dir", .string, "", "Its WAL directory (use --output-dir if none given)"),
    ], action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    func directory(_ data: String, _ wal: String) -> MemberDirectory {
      MemberDirectory(call.flags.string(data), walDirectory: call.flags.string(wal))
    }
    let export = EtcdExport(
      source: directory("data-dir", "wal-dir"), target: directory("output-dir", "output-wal-dir"),
      timeout: call.flags.duration("timeout"), log: ConsoleLog(console: call.console))
    try export.run()
  }
}
