// The manual page of a program, made of what its help says.

public enum ManualPage {
  /// Prints the page, for packages.
  public static let command = {
    var spec = CommandSpec("__manual", "", "") { call async throws(CommandFailure) in
      let page = text(root: call.path[0], globalFlags: call.globalFlags)
      call.console.write(Array(page.utf8))
    }
    spec.isHidden = true
    return spec
  }()

  static func text(root: CommandSpec, globalFlags: [FlagSpec]) -> String {
    let title = escaped(root.name.uppercased())
    return """
      .TH \(title) 1 "" "Apus" "User Commands"
      .SH NAME
      \(escaped(root.name)) \\- \(escaped(root.summary.trimmingFullStop))
      .SH SYNOPSIS
      .B \(escaped(root.name))
      \\fIcommand\\fR [\\fIarguments\\fR] [\\fIflags\\fR]
      .SH COMMANDS

      """ + commands(of: root, path: [root.name]) + ".SH GLOBAL FLAGS\n" + flags(globalFlags)
  }

  /// All commands below `parent` that do something, by name.
  private static func commands(of parent: CommandSpec, path: [String]) -> String {
    parent.subcommands.filter { !$0.isHidden }.sorted { $0.name < $1.name }.map { command in
      let path = path + [command.name]
      guard command.action != nil else { return commands(of: command, path: path) }
      let words = (path.dropFirst() + (command.arguments.isEmpty ? [] : [command.arguments]))
      let body = HelpText.description(of: command, program: path[0])
      return ".SS \(escaped(words.joined(separator: " ")))\n" + paragraphs(body)
        + flags(command.flags) + commands(of: command, path: path)
    }.joined()
  }

  private static func flags(_ flags: [FlagSpec]) -> String {
    HelpText.flagRows(flags).map { head, text in
      ".TP\n.B \(escaped(head.drop { $0 == " " }))\n\(escaped(text))\n"
    }.joined()
  }

  /// Lines that start with blanks keep their place: troff breaks before them.
  private static func paragraphs(_ text: String) -> String {
    text.split(separator: "\n", omittingEmptySubsequences: false).map {
      $0.isEmpty ? ".PP\n" : escaped($0) + "\n"
    }.joined()
  }

  /// Text in which troff sees no requests, and which shows dashes that can be copied.
  private static func escaped(_ text: some StringProtocol) -> String {
    let plain = text.reduce(into: "") { result, character in
      switch character {
      case "\\": result += "\\e"
      case "-": result += "\\-"
      default: result.append(character)
      }
    }
    return plain.hasPrefix(".") || plain.hasPrefix("'") ? "\\&" + plain : plain
  }
}

extension String {
  fileprivate var trimmingFullStop: Substring { hasSuffix(".") ? dropLast() : self[...] }
}
