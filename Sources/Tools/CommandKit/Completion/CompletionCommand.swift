// completion, and the hidden command that its scripts call

import ApusBase

public enum CompletionCommand {
  private static let shells = ["bash", "zsh", "fish"]

  /// - Parameter others: names besides the program's own that are completed alike.
  public static func spec(
    others: [String] = [], group: CommandSpec.Group? = nil
  ) -> CommandSpec {
    CommandSpec(
      "completion", "[bash|zsh|fish]", "Prints a script for shell completion",
      examples: ["completion fish | source", "completion bash > completion.bash"],
      details: """
        Prints a script for shell completion.

        Load it with 'source' in ~/.bashrc, in ~/.zshrc after compinit, or in
        ~/.config/fish/config.fish.
        """,
      group: group
    ) { call async throws(CommandFailure) in
      guard call.positionals.count == 1 else {
        throw refusal(call, "accepts 1 arg(s), received \(call.positionals.count)")
      }
      let name = call.path.first?.name ?? ""
      let shell = call.positionals[0]
      guard let script = script(shell, for: [name] + others.filter { $0 != name }) else {
        throw refusal(
          call, "invalid argument \(GoText.quote(shell)) for \(GoText.quote(name + " completion"))")
      }
      call.console.write(Array(script.utf8))
    }
  }

  /// What makes a shell complete the words of these programs; nil for a shell that is not known.
  public static func script(_ shell: String, for names: [String]) -> String? {
    switch shell {
    case "bash": CompletionScript.bash(names)
    case "zsh": CompletionScript.zsh(names)
    case "fish": CompletionScript.fish(names)
    default: nil
    }
  }

  private static func refusal(_ call: Invocation, _ reason: String) -> CommandFailure {
    call.console.printFailure(reason)
    call.console.writeError(Array(HelpText.usage(call.path).utf8))
    return CommandFailure(CommandFailure.Code.error, nil)
  }

  /// Answers as the command of this name does in cobra's programs, so that scripts made for those
  /// work as well: a candidate and its summary a line, then what else may stand there.
  public static let candidates = {
    var spec = CommandSpec("__complete", "", "") { call async throws(CommandFailure) in
      let lines = CompletionCommand.answer(
        to: call.positionals, root: call.path[0], globalFlags: call.globalFlags)
      for line in lines { call.console.print(line) }
    }
    spec.isHidden = true
    spec.ignoresFlags = true
    return spec
  }()

  /// The lines of that answer for the last of `words`.
  public static func answer(
    to words: [String], root: CommandSpec, globalFlags: [FlagSpec]
  ) -> [String] {
    let completion = Completion(root: root, globalFlags: globalFlags, words: words)
    return completion.candidates.map { candidate in
      candidate.word + (candidate.summary.isEmpty ? "" : "\t" + candidate.summary)
    } + [completion.takesFiles ? ":0" : ":4"]
  }
}
