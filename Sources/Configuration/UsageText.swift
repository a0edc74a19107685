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
        Start a member from a configuration file. All other flags and all ETCD_ variables are
        ignored then.

      apus completion bash | zsh | fish
        Print a script that makes the shell complete flags.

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
    case .bool, .unsigned, .unsigned32, .signed, .duration: shown = spec.defaultText
    default: shown = "'\(spec.defaultText)'"
    }
    let note =
      switch spec.support {
      case .supported: ""
      case .accepted: " (accepted, has no effect)"
      case .unfinished: " (not implemented yet; only the default is accepted)"
      case .refused: " (not supported; only the default is accepted)"
      case .refusedWithoutData: " (not supported; ignored if the member already has data)"
      }
    return "  --\(spec.name) \(shown)\n    \(spec.help)\(note)\n"
  }

  private static let footer = """

    Each flag can also be set by an environment variable: --data-dir is ETCD_DATA_DIR.
    Flag names of earlier etcd releases (--experimental-...) are accepted with a warning.

    """
}
