import ApusCommandKit
import ApusConfiguration
import ApusGRPCProxy
import ApusTCPGateway

/// `apus completion SHELL`, and the question that its script asks, in the form of the other tools.
enum ShellCompletion {
  private static let shells = ["bash", "zsh", "fish"]

  /// What to print; nil if the words ask for something else.
  static func answer(_ arguments: [String]) -> String? {
    switch arguments.first {
    case "completion":
      arguments.count == 2 ? CompletionCommand.script(arguments[1], for: ["apus", "etcd"]) : nil
    case "__complete":
      CompletionCommand.answer(
        to: Array(arguments.dropFirst()), root: root, globalFlags: flags
      ).map { $0 + "\n" }.joined()
    default: nil
    }
  }

  private static let root = CommandSpec(
    "apus", "", "",
    subcommands: [
      CommandSpec(
        "completion", "", "Print a completion script",
        subcommands: shells.map { CommandSpec($0, "", "") }),
      CommandSpec("check", "", "Check the settings without starting a member"),
      GatewayProgram.command, GRPCProxyProgram.command,
    ])

  private static let flags = FlagTable.all.map { flag in
    ApusCommandKit.FlagSpec(
      flag.name, kind(flag), flag.defaultText, values: flag.choices, flag.help)
  }

  /// Files are offered for text without a list of values, so only a path is text here.
  private static func kind(_ flag: ApusConfiguration.FlagSpec) -> ApusCommandKit.FlagSpec.Kind {
    switch flag.kind {
    case .bool: .bool
    case .path: .string
    default: .list
    }
  }
}
