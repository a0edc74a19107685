// The tree of commands.

import ApusBase
import ApusCommandKit

enum Commands {
  /// - Parameter name: how the program was called.
  static func root(name: String) -> CommandSpec {
    CommandSpec(
      name, "", "Reads, writes and manages a running Apus or etcd cluster.",
      subcommands: keyValue + cluster + concurrency + authentication + tools + utility)
  }

  private static let concurrency = [ElectCommand.spec, LockCommand.spec]

  private static let tools = [
    CheckCommand.spec, CompletionCommand.spec(others: [Apusctl.contractName], group: .utility),
    CompletionCommand.candidates, ManualPage.command, MirrorCommand.spec,
  ]

  private static let keyValue = [
    GetCommand.spec, PutCommand.spec, DelCommand.spec, TxnCommand.spec, CompactionCommand.spec,
    LeaseCommand.spec, UndoCommand.spec, WatchCommand.spec, ListCommand.spec, ExportCommand.spec,
    ImportCommand.spec, HistoryCommand.spec,
  ]

  private static let cluster = [
    AlarmCommand.spec, BackupCommand.spec, DefragCommand.spec, DoctorCommand.spec,
    DowngradeCommand.spec, EndpointCommand.spec, EventsCommand.spec,
    MemberCommand.spec, MoveLeaderCommand.spec, QuotaCommand.spec, SnapshotCommand.spec,
    TopCommand.spec,
    UsageCommand.spec,
  ]

  private static let authentication = [AuthCommand.spec, RoleCommand.spec, UserCommand.spec]

  private static let utility = [
    HelpCommand.spec(group: .utility),
    CommandSpec(
      "options", "", "Lists the flags that all commands accept", group: .utility, action: options),
    CommandSpec(
      "version", "", "Prints the Apus release, and the etcd release that it is compatible with",
      group: .utility,
      action: version),
  ]

  @Sendable
  private static func options(_ call: Invocation) async throws(CommandFailure) {
    call.console.print("All commands accept these flags:\n")
    call.console.write(Array(HelpText.flagList(GlobalFlags.all).utf8))
  }

  @Sendable
  private static func version(_ call: Invocation) async throws(CommandFailure) {
    call.console.print("\(Apusctl.contractName) version: \(Program.version)")
    call.console.print("API version: \(Program.apiVersion)")
    // Scripts read the lines above by position or by the word "version", which this one lacks.
    if call.path.first?.name != Apusctl.contractName { call.console.print(ProductVersion.summary) }
  }
}
