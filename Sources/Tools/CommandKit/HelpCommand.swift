// help

public enum HelpCommand {
  public static func spec(group: CommandSpec.Group? = nil) -> CommandSpec {
    CommandSpec("help", "[command]", "Explains a command", group: group, action: run)
  }

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard let root = call.path.first else { return }
    var path = [root]
    for word in call.positionals {
      guard let next = path.last?.subcommand(word) else {
        let topics = call.positionals.map { "`\($0)`" }.joined(separator: " ")
        call.console.printError("Unknown help topic [\(topics)]")
        return call.console.writeError(Array(HelpText.usage([root]).utf8))
      }
      path.append(next)
    }
    call.console.write(Array(HelpText.text(path).utf8))
  }
}
