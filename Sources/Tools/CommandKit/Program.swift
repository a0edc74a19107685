// From words to an exit code.

import ApusBase

/// A command line tool: its commands, and where they read and write.
public struct Program: Sendable {
  public let root: CommandSpec
  /// The flags that every command has.
  public let globalFlags: [FlagSpec]
  public let console: Console
  public let environment: [String: String]
  /// An error of the grammar stands behind the usage again, where scripts look for it.
  public var repeatsErrors = false

  public init(
    root: CommandSpec, globalFlags: [FlagSpec], console: Console,
    environment: [String: String]
  ) {
    self.root = root
    self.globalFlags = globalFlags
    self.console = console
    self.environment = environment
  }

  /// Runs the command that `words` name.
  public func run(_ words: [String]) async -> Int32 {
    let match = CommandMatch(root: root, words: words, globalFlags: globalFlags)
    guard let command = match.path.last else { return 1 }
    if match.path.count == 1, let word = match.firstPositional { return unknownCommand(word) }
    let parsed: ParsedWords
    do throws(FlagError) {
      let flags = command.flags + globalFlags
      parsed =
        command.ignoresFlags
        ? ParsedWords(flags: FlagValues(flags), positionals: match.words)
        : try FlagParser.parse(match.words, flags)
    } catch {
      return wrongWords(error.description, match.path)
    }
    guard let action = command.action, !parsed.asksForHelp else {
      console.write(Array(HelpText.text(match.path).utf8))
      return 0
    }
    let missing = command.flags.filter { $0.isRequired && !parsed.flags.isSet($0.name) }
    guard missing.isEmpty else {
      let names = missing.map { GoText.quote($0.name) }.joined(separator: ", ")
      return wrongWords("required flag(s) \(names) not set", match.path)
    }
    let invocation = Invocation(
      flags: parsed.flags, positionals: parsed.positionals, dashIndex: parsed.dashIndex,
      console: console, environment: environment, path: match.path,
      globalFlags: globalFlags)
    do throws(CommandFailure) {
      try await action(invocation)
      return 0
    } catch {
      if let notice = error.notice { console.printError(notice) }
      if let message = error.message { console.printFailure(message) }
      return error.code
    }
  }

  /// What cobra says of words that do not fit the command, with its usage.
  private func wrongWords(_ reason: String, _ path: [CommandSpec]) -> Int32 {
    console.printFailure(reason)
    console.writeError(Array(HelpText.usage(path).utf8) + [10])
    if repeatsErrors { console.printFailure(reason) }
    return CommandFailure.Code.error
  }

  private func unknownCommand(_ word: String) -> Int32 {
    let reason = "unknown command \(GoText.quote(word)) for \(GoText.quote(root.name))"
    var text = ""
    let suggestions = root.suggestions(for: word)
    if !suggestions.isEmpty {
      text += "\nDid you mean this?\n" + suggestions.map { "\t\($0)\n" }.joined() + "\n"
    }
    console.printFailure(reason)
    console.printError(text + "Run '\(root.name) --help' for usage.")
    if repeatsErrors { console.printFailure(reason) }
    return CommandFailure.Code.error
  }
}
