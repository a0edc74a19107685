import ApusBase
import ApusObservability

/// Applies a command line to the flag values, by the rules of Go's `flag` package.
struct CommandLineScanner {
  private(set) var assignments = FlagAssignments()
  /// Names on the command line, retired ones as written and as what they are called today.
  private(set) var given: [String] = []
  /// The first word that is no flag; reading stopped there.
  private(set) var extraWord: String?

  var values: FlagValues { assignments.values }
  var records: [LogRecord] { assignments.records }

  /// - Throws: ``ConfigurationExit`` for malformed words and for `--help`.
  mutating func scan(_ arguments: [String]) throws(ConfigurationExit) {
    var rest = arguments[...]
    while let word = rest.first {
      guard word.utf8.count >= 2, word.hasPrefix("-") else {
        extraWord = word
        return
      }
      rest = rest.dropFirst()
      if word == "--" {
        extraWord = rest.first
        return
      }
      let body = word.dropFirst(word.hasPrefix("--") ? 2 : 1)
      if body.hasPrefix("-") || body.hasPrefix("=") {
        throw Self.malformed("bad flag syntax: \(Secrets.shown(word: word))")
      }
      let equals = body.firstIndex(of: "=")
      let name = String(equals.map { body[..<$0] } ?? body)
      let value = equals.map { String(body[body.index(after: $0)...]) }
      try apply(name, value, &rest)
    }
  }

  private mutating func apply(_ name: String, _ attached: String?, _ rest: inout ArraySlice<String>)
    throws(ConfigurationExit)
  {
    if name == "config", let attached {
      assignments.ignore(
        IgnoredSetting(
          flag: "config-file", text: attached,
          problem: "--config has no effect; write --config-file, or remove it"))
    }
    if FlagTable.leftovers.contains(name) { return }
    guard let kind = FlagTable.kind(named: name) else {
      if name == "help" || name == "h" {
        throw ConfigurationExit(
          standardOutput: UsageText.flagList, standardError: UsageText.usage, exitCode: 0)
      }
      throw Self.malformed("flag provided but not defined: -\(name)")
    }
    let text: String
    if let attached {
      text = attached
    } else if kind == .bool {
      text = "true"
    } else if let next = rest.first {
      text = next
      rest = rest.dropFirst()
    } else {
      throw Self.malformed("flag needs an argument: -\(name)")
    }
    do {
      try assignments.set(name, text, as: kind)
    } catch {
      let shown = Secrets.shown(text, of: name).goQuoted
      throw kind == .bool
        ? Self.malformed("invalid boolean value \(shown) for -\(name): \(error)")
        : Self.malformed("invalid value \(shown) for flag -\(name): \(error)")
    }
    given.append(name)
    if case .renamed(let target)? = FlagTable.retired(named: name)?.meaning { given.append(target) }
  }

  private static func malformed(_ line: String) -> ConfigurationExit {
    ConfigurationExit(standardError: line + "\n" + UsageText.usage, exitCode: 2)
  }
}

// MARK: - Environment

extension CommandLineScanner {
  /// Fills in flags that were not given from `environment`. Variables with empty values count as
  /// not set.
  ///
  /// - Returns: the last bad value, if any; the good ones are applied nevertheless.
  /// - Throws: ``ConfigurationExit`` if a flag was given on the command line as well.
  mutating func applyEnvironment(_ environment: [String: String]) throws(ConfigurationExit)
    -> ConfigurationError?
  {
    var used: Set<String> = ["ETCD_VERSION", "ETCD_UNSUPPORTED_ARCH"]
    if let version = environment["ETCD_VERSION"], !version.isEmpty {
      assignments.note(
        LogRecord(
          .warn, "cannot set special environment variable", ("key", "ETCD_VERSION"),
          ("value", version)))
    }
    let onCommandLine = Set(given.map(FlagTable.environmentName))
    var failure: ConfigurationError?
    for (name, key) in FlagTable.environmentNames {
      guard let text = environment[key], !text.isEmpty, !onCommandLine.contains(key) else {
        continue
      }
      used.insert(key)
      if case .renamed(let target)? = FlagTable.retired(named: name)?.meaning,
        given.contains(target)
      {
        continue
      }
      guard let kind = FlagTable.kind(named: name) else { continue }
      do {
        try assignments.set(name, text, as: kind)
        assignments.note(
          LogRecord(
            .info, "recognized and used environment variable", ("variable-name", key),
            ("variable-value", Secrets.shown(text, of: name))))
      } catch {
        let shown = Secrets.shown(text, of: name).goQuoted
        failure = ConfigurationError("invalid value \(shown) for \(key): \(error)")
      }
    }
    try checkLeftOver(environment, used: used, onCommandLine: onCommandLine)
    return failure
  }

  private mutating func checkLeftOver(
    _ environment: [String: String], used: Set<String>, onCommandLine: Set<String>
  ) throws(ConfigurationExit) {
    for (key, value) in environment.sorted(by: { $0.key < $1.key })
    where key.hasPrefix("ETCD_") && !used.contains(key) && !value.isEmpty {
      if onCommandLine.contains(key) {
        assignments.note(LogRecord(.fatal, Self.shadowed, ("environment-variable", key)))
        throw ConfigurationExit(records: records, exitCode: 1)
      }
      // Its value may be a secret of another program, such as ETCD_ROOT_PASSWORD.
      assignments.note(
        LogRecord(.warn, "unrecognized environment variable", ("environment-variable", key)))
      if let setting = IgnoredSetting(variable: key, text: value) { assignments.ignore(setting) }
    }
  }

  /// etcd's text, closing brackets included.
  private static let shadowed =
    "conflicting environment variable is shadowed by corresponding command-line flag "
    + "(either unset environment variable or disable flag))"
}
