// One run of a command.

/// What a command gets.
public struct Invocation: Sendable {
  public let flags: FlagValues
  public let positionals: [String]
  /// How many positionals stood before `--`; nil without one.
  public let dashIndex: Int?
  public let console: Console
  public let environment: [String: String]
  /// From the root command to this one.
  public let path: [CommandSpec]
  /// Those that every command of the program has.
  public let globalFlags: [FlagSpec]
}
