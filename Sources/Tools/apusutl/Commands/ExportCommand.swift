// export

import ApusCommandKit
import ApusConfiguration
import ApusSnapshotCommands

enum ExportCommand {
  static let spec = CommandSpec(
    "export", "--data-dir {dir} --output-dir {dir}",
    "Converts an Apus data directory into one for etcd",
    details: "Writes a stopped member's data to a new directory, on which etcd continues as the "
      + "same\nmember of the same cluster. The original data directory is not changed.",
    flags: [
      FlagSpec("data-dir", .string, "", "Required. Data directory of the member").required,
      FlagSpec("wal-dir", .string, "", "WAL directory of the member (default: inside --data-dir)"),
      FlagSpec("output-dir", .string, "", "Required. Data directory to create").required,
      FlagSpec(
        "output-wal-dir", .string, "", "WAL directory to create (default: inside --output-dir)"),
      FlagSpec(
        "keep-cluster-version", .bool, "false",
        "Make etcd releases that are older than the cluster version refuse the directory"),
    ], action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    func directory(_ data: String, _ wal: String) -> MemberDirectory {
      MemberDirectory(call.flags.string(data), walDirectory: call.flags.string(wal))
    }
    let export = EtcdExport(
      source: directory("data-dir", "wal-dir"), target: directory("output-dir", "output-wal-dir"),
      timeout: call.flags.duration("timeout"),
      keepsClusterVersion: call.flags.bool("keep-cluster-version"), console: call.console)
    try export.run()
  }
}
