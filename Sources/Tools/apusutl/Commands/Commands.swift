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
      "output format: fields, json, protobuf, simple, table"),
  ]

  /// - Parameter name: how the program was called.
  static func root(name: String) -> CommandSpec {
    var root = CommandSpec(
      name, "", "Works on snapshots, backups and the data of stopped members.",
      subcommands: [
        CommandSpec(
          "snapshot", "", "Saves, checks and restores snapshot files",
          subcommands: [RestoreCommand.spec, SaveCommand.spec, SnapshotStatusCommand.spec]),
        AuditCommand.spec, BackupCommand.spec, CertCommand.spec,
        CheckCommand.spec, CompletionCommand.spec(others: [Apusutl.contractName]),
        CompletionCommand.candidates, DefragCommand.spec, DumpCommand.spec, ExportCommand.spec,
        HashKVCommand.spec, HelpCommand.spec(), ManualPage.command, MigrateCommand.spec,
        RecoverCommand.spec, SalvageCommand.spec,
        CommandSpec(
          "version", "", "Prints the etcd release that this tool is compatible with",
          action: version),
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

extension Invocation {
  /// Reads `--write-out` for a command that prints either JSON or one form of text for people.
  func wantsJSON(textFormats: [OutputFormat] = [.simple, .table]) throws(CommandFailure) -> Bool {
    let format = try outputFormat()
    guard format == .json || textFormats.contains(format) else {
      throw CommandFailure(
        CommandFailure.Code.badFeature, "\(format.rawValue) not supported as output format")
    }
    return format == .json
  }
}
