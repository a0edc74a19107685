// The tree of commands.

import ApusCommandKit
import ApusSnapshotCommands

enum Commands {
  static let globalFlags = [
    FlagSpec(
      "timeout", .duration, "10s",
      "time to wait for a database that another process has open; 0 waits indefinitely"),
    FlagSpec(
      "write-out", .string, "simple", short: "w",
      "set the output format (fields, json, protobuf, simple, table)"),
  ]

  /// - Parameter name: how the program was called.
  static func root(name: String) -> CommandSpec {
    var root = CommandSpec(
      name, "", "An administrative command line tool for etcd3.",
      subcommands: [
        CommandSpec(
          "snapshot", "", "Manages etcd node snapshots",
          subcommands: [RestoreCommand.spec, SaveCommand.spec, SnapshotStatusCommand.spec]),
        BackupCommand.spec, CertCommand.spec,
        CheckCommand.spec, CompletionCommand.spec(others: [Apusutl.contractName]),
        CompletionCommand.candidates, DefragCommand.spec, DumpCommand.spec, ExportCommand.spec,
        HashKVCommand.spec, HelpCommand.spec(), ManualPage.command, MigrateCommand.spec,
        SalvageCommand.spec,
        CommandSpec("version", "", "Prints the version of etcdutl", action: version),
      ])
    root.listedGlobalFlags = globalFlags
    return root
  }

  @Sendable
  private static func version(_ call: Invocation) async throws(CommandFailure) {
    call.console.print("\(Apusutl.contractName) version: \(Program.version)")
    call.console.print("API version: \(Program.apiVersion)")
  }
}
