/// What `--help` and a malformed command line print.
enum UsageText {
  static let usage = """
    Usage:

      apus [flags]
        Start a member.

      apus --version
        Show the version.

      apus -h | --help
        Show the help for all flags.

      apus --config-file <path>
        Start a member from a configuration file, which replaces all other flags and all ETCD_
        variables.

      apus check [flags]
        Check a member's settings and the files that they name, without changing anything.

      apus gateway start [flags]
        Forward client connections to the members of a cluster.

      apus grpc-proxy start [flags]
        Relay the calls of clients to the members of a cluster.

      apus completion bash | zsh | fish
        Print a shell completion script.

    """

  static let flagList: String = {
    var text = ""
    for (title, flags) in FlagTable.sections {
      text += "\n\(title):\n"
      for spec in flags { text += entry(spec) }
    }
    return text + footer
  }()

  private static func entry(_ spec: FlagSpec) -> String {
    let shown: String
    switch spec.kind {
    case .bool, .unsigned, .unsigned32, .signed, .size, .signedSize, .count, .duration:
      shown = spec.defaultText
    default: shown = "'\(spec.defaultText)'"
    }
    let note =
      switch spec.support {
      case .supported, .partial: ""
      case .accepted, .missing: " (accepted, has no effect)"
      case .refused: " (not supported; only the default is accepted)"
      }
    return "  --\(spec.name) \(shown)\n" + paragraph(spec.help + note)
  }

  /// The text, indented and wrapped to fit 100 columns.
  private static func paragraph(_ text: String) -> String {
    var lines: [String] = []
    for word in text.split(separator: " ") {
      if let line = lines.last, line.count + 1 + word.count <= 100 {
        lines[lines.count - 1] += " \(word)"
      } else {
        lines.append("    \(word)")
      }
    }
    return lines.map { $0 + "\n" }.joined()
  }

  private static let footer = """

    Each flag can also be set by an environment variable: --data-dir is ETCD_DATA_DIR.
    Flag names of earlier etcd releases (--experimental-...) are accepted with a warning.

    """
}
