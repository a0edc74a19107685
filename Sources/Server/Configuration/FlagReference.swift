/// The page `docs/flags.md`, made from the table so that it cannot be wrong.
public enum FlagReference {
  public static var markdown: String {
    var text = introduction
    for (title, flags) in FlagTable.sections {
      text += "\n## \(title)\n\n"
      text += "| Flag | Default | Support | Description |\n| --- | --- | --- | --- |\n"
      for spec in flags { text += row(spec) }
    }
    return text + gates + retired + leftovers + clusterFile
  }

  private static let introduction = """
    # Flags

    This page lists every flag of `apus`: those of etcd 3.7 and a few that only Apus has. It is
    generated from the flag table in `Sources/Server/Configuration`, and a test fails if it is out of date.
    To regenerate it, run `APUS_REWRITE_DOCS=1 scripts/test unit --filter FlagReference`.

    You can set a flag in three ways:

    - On the command line.
    - By an environment variable. Its name is `ETCD_` followed by the flag's name in upper case,
      with `_` for `-`: `--data-dir` is `ETCD_DATA_DIR`. Setting both a flag and its variable is
      an error.
    - By a key of the same name in the `--config-file`. Socket and TLS settings are nested in
      groups there, as in etcd. The file replaces all other flags and their variables.

    The configuration file can be UTF-8, or UTF-16 with a byte-order mark, and can be
    read from a pipe. [Durations and sizes](units.md) can have units, such as `30d` and `8GiB`.

    Unknown keys and variables, and settings beside a configuration file, are logged and ignored.
    The member refuses to start instead if that would change its
    [protection or the place of its data](security.md#settings-that-would-be-ignored).
    `apus check` takes the same settings as a member, and checks them and the certificates, keys
    and auth file that they name. It changes nothing, and does not look at ports or data.

    To enable shell completion of flags and their values, run `source <(apus completion bash)`
    (or `zsh`).

    The Support column has these values:

    - *works*: the flag behaves as in etcd.
    - *partial*: the flag does less than in etcd.
    - *ignored*: the value is validated and has no effect. A non-default value is logged once.
    - *refused*: with a non-default value, the member does not start and reports why.

    """

  private static func row(_ spec: FlagSpec) -> String {
    let shown = spec.defaultText.isEmpty ? "" : "`\(spec.defaultText)`"
    return "| `--\(spec.name)` | \(shown) | \(note(spec.support)) | \(spec.help) |\n"
  }

  private static func note(_ support: FlagSpec.Support) -> String {
    switch support {
    case .supported: "works"
    case .partial: "partial"
    case .accepted: "ignored"
    case .refused(let advice): "refused: \(advice)"
    case .missing(let reason): "ignored with a warning: \(reason)"
    }
  }

  private static var gates: String {
    var text = "\n## Feature gates (`--feature-gates`)\n\n"
    text += "| Gate | Default | Support |\n| --- | --- | --- |\n"
    for gate in FeatureGates.Gate.allCases {
      text += "| `\(gate.rawValue)` | \(gate.isOnByDefault) | \(note(gate.support)) |\n"
    }
    return text
  }

  private static var retired: String {
    var text =
      "\n## Flags of earlier etcd releases\n\nApus accepts these flags with a warning. etcd 3.7 "
      + "refuses to start with them.\n\n"
    text += "| Flag | Support |\n| --- | --- |\n"
    for flag in FlagTable.retired { text += "| `--\(flag.name)` | \(note(flag.meaning)) |\n" }
    return text
  }

  private static func note(_ meaning: RetiredFlag.Meaning) -> String {
    switch meaning {
    case .renamed(let name): "the same as `--\(name)`"
    case .gate(let gate): "the same as `--feature-gates=\(gate)=...`"
    case .ignored(_, let reason): "ignored: \(reason)"
    case .refusedUnless(let harmless, _, let reason, let onlyWithoutData):
      "ignored if \(harmless.map { $0.isEmpty ? "empty" : "`\($0)`" }.joined(separator: ", "))"
        + (onlyWithoutData ? ", or if the member already has data" : "")
        + "; otherwise refused: \(reason)"
    case .debugLevel: "the same as `--log-level=debug`"
    }
  }

  private static var leftovers: String {
    let names = FlagTable.leftovers.sorted().map { "`-\($0)`" }.joined(separator: ", ")
    return "\nThese flags are silently ignored, as in etcd: \(names).\n"
  }

  private static var clusterFile: String {
    var text = """

      ## The launcher's cluster.conf

      `cluster.conf` is a YAML file with the keys below. Under `defaults` and under each member it
      can also contain the flags above, without the leading dashes. `launcher check` reports every
      mistake with its line number and a correction.

      | Key | Description | Example |
      | --- | --- | --- |

      """
    for key in ClusterKey.allCases { text += row(key.rawValue, key.help, key.example) }
    for key in MemberKey.allCases { text += row("members: " + key.rawValue, key.help, key.example) }
    let derived = DerivedFlag.all.map { "`--\($0.name)`" }.joined(separator: ", ")
    return text + "\nThe launcher derives these flags from the keys, so the file cannot set them: "
      + "\(derived).\n"
  }

  private static func row(_ key: String, _ help: String, _ example: String) -> String {
    "| `\(key)` | \(help) | `\(example)` |\n"
  }
}
