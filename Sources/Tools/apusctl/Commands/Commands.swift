// The tree of commands.

import ApusCommandKit

enum Commands {
  /// - Parameter name: how the program was called.
  static func root(name: String) -> CommandSpec {
    CommandSpec(
      name, "", "A simple command line client for etcd3.",
      subcommands: keyValue + cluster + concurrency + authentication + tools + utility)
  }

  private static let concurrency = [ElectCommand.spec, LockCommand.spec]

  private static let tools = [
    CheckCommand.spec, CompletionCommand.spec(others: [Apusctl.contractName], group: .utility),
    CompletionCommand.candidates, ManualPage.command, MirrorCommand.spec,
  ]

  private static let keyValue = [
    GetCommand.spec, PutCommand.spec, DelCommand.spec, TxnCommand.spec, CompactionCommand.spec,
    LeaseCommand.spec, UndoCommand.spec, WatchCommand.spec,
  ]

  private static let cluster = [
    AlarmCommand.spec, BackupCommand.spec, DefragCommand.spec, DoctorCommand.spec,
    DowngradeCommand.spec, EndpointCommand.spec,
    MemberCommand.spec, MoveLeaderCommand.spec, QuotaCommand.spec, SnapshotCommand.spec,
    TopCommand.spec,
    UsageCommand.spec,
  ]

  private static let authentication = [AuthCommand.spec, RoleCommand.spec, UserCommand.spec]

  private static let utility = [
    HelpCommand.spec(group: .utility),
    CommandSpec(
      "options", "", "Show the global command-line options", group: .utility, action: options),
    CommandSpec(
      "version", "", "Prints the version of etcdctl", group: .utility, action: version),
  ]

  @Sendable
  private static func options(_ call: Invocation) async throws(CommandFailure) {
    call.console.print("The following options can be passed to any command:\n")
    call.console.write(Array(HelpText.flagList(GlobalFlags.all).utf8))
  }

  @Sendable
  private static func version(_ call: Invocation) async throws(CommandFailure) {
    call.console.print("\(Apusctl.contractName) version: \(Program.version)")
    call.console.print("API version: \(Program.apiVersion)")
  }
}
