internal import ApusBase
import ApusObservability
internal import ApusYAML

/// Reads etcd's configuration file into flag values.
///
/// Keys are case-insensitive and equal the flags' names, those of earlier releases included, but for three
/// groups that are nested. Durations are integers in nanoseconds, or Go's text form. Unknown keys are
/// logged, and each that resembles a flag becomes an ``IgnoredSetting``.
struct ConfigurationFile {
  /// Keys that were never spelled like their flags.
  private static let aliases = [
    "experimental-snapshot-catch-up-entries": "experimental-snapshot-catchup-entries"
  ]

  /// The flag behind each path of keys, under its present name.
  private static let flags: [String: String] = Dictionary(
    uniqueKeysWithValues: FlagTable.all.compactMap { spec in spec.fileKey.map { ($0, spec.name) } })

  private static let clientCommonNames = "client-transport-security.allowed-cn"

  /// What holds other keys: `discovery-config`, `discovery-config.client`, ...
  private static let groups: Set<String> = Set(
    flags.keys.flatMap { path in path.indices.filter { path[$0] == "." }.map { String(path[..<$0]) }
    }
  )

  enum Failure: Error, Equatable {
    /// To be logged, as the other refusals are.
    case logged(ConfigurationError)
    /// A plain line for standard error: so etcd reports bad URLs in a file.
    case line(String)
  }

  private var assignments = FlagAssignments()

  /// - Throws: ``Failure`` in etcd's words. The first wrong key in file order is named.
  static func read(_ text: String) throws(Failure) -> FlagAssignments {
    let root: YAMLNode?
    do { root = try YAMLDocument.root(of: text) } catch {
      let place = error.line > 0 ? "line \(error.line): " : ""
      throw .logged(.init("error converting YAML to JSON: yaml: \(place)\(error.text)"))
    }
    var file = ConfigurationFile()
    guard let root, !root.isNull else {
      file.assignments.note(
        LogRecord(.warn, "the configuration file is empty: all settings have their defaults"))
      return file.assignments
    }
    guard let mapping = root.mapping else {
      throw unmarshal("json: cannot unmarshal \(root.jsonType) into Go value of type configYAML")
    }
    try file.read(mapping, group: "")
    return file.assignments
  }

  private mutating func read(
    _ mapping: [(key: YAMLNode, value: YAMLNode)], group: String
  ) throws(Failure) {
    for (keyNode, node) in mapping {
      guard let written = keyNode.text?.lowercased() else { continue }
      let key = Self.aliases[written] ?? written
      let path = group.isEmpty ? key : "\(group).\(key)"
      // A group written as one word is none.
      if key.contains(".") {
        warnUnknown(key, in: group, line: keyNode.line)
        ignore(key, node, in: group, line: keyNode.line)
      } else if Self.groups.contains(path) {
        if node.isNull { continue }
        guard let nested = node.mapping else {
          throw Self.unmarshal(Self.mismatch(node.jsonType, path, "object"))
        }
        try read(nested, group: path)
      } else if path == Self.clientCommonNames {
        if !node.isNull { assignments.allowClients(commonNames: try Self.words(node, path)) }
      } else if let flag = Self.flag(at: path) {
        if !node.isNull, !isReplaced(flag, in: mapping) { try set(flag, path, node) }
      } else {
        warnUnknown(key, in: group, line: keyNode.line)
        ignore(key, node, in: group, line: keyNode.line)
      }
    }
  }

  private static func flag(at path: String) -> String? {
    flags[path] ?? FlagTable.retired(named: path)?.name
  }

  /// Whether a file that suits several releases has the same flag under its present name, too.
  private func isReplaced(_ flag: String, in mapping: [(key: YAMLNode, value: YAMLNode)]) -> Bool {
    guard case .renamed(let target)? = FlagTable.retired(named: flag)?.meaning else { return false }
    return mapping.contains { $0.key.text?.lowercased() == target && !$0.value.isNull }
  }

  private mutating func warnUnknown(_ key: String, in group: String, line: Int) {
    let advice: String
    if group.isEmpty, let flag = FlagTable.spec(named: key) {
      advice =
        flag.fileKey.map { "this key must be nested: \($0)" }
        ?? "this flag cannot be set in a file"
    } else {
      advice =
        Spelling.nearest(to: key, among: Self.keys(in: group)).map { "did you mean \($0)?" }
        ?? "docs/flags.md lists the keys"
    }
    assignments.note(
      LogRecord(
        .warn, "unknown key in the configuration file is ignored",
        ("key", group.isEmpty ? key : "\(group).\(key)"), ("line", line), ("advice", advice)))
  }

  /// Records what an unknown key was meant to set. Keys below it count too, because it may be a
  /// misspelt group or YAML's merge key.
  private mutating func ignore(_ key: String, _ node: YAMLNode, in group: String, line: Int) {
    if let nested = node.mapping {
      let group = IgnoredSetting.intended(by: key, among: Self.groups.sorted()) ?? group
      for (key, value) in nested { ignore(key.text ?? "", value, in: group, line: key.line) }
      return
    }
    for element in node.sequence ?? [] where element.mapping != nil {
      ignore(key, element, in: group, line: line)
    }
    guard !node.isNull, node.text != "", node.sequence?.isEmpty != true else { return }
    let start = "line \(line) of the configuration file has the unknown key \(key.goQuoted)"
    if let path = Self.path(intendedBy: key, in: group),
      // Only the clients' common names have no flag. They restrict the port as host names do.
      let spec = FlagTable.spec(named: Self.flags[path] ?? "client-cert-allowed-hostname")
    {
      let place = path.split(separator: ".").reversed().joined(separator: " under ")
      assignments.ignore(
        IgnoredSetting(
          flag: spec.name, text: try? Self.flagText(spec.kind, path, node),
          problem:
            "\(start); write \(place)\(place == path ? " at the top level" : ""), or remove it"
        ))
    } else if let flag = Self.flags["\(group).client-cert-auth"], node.jsonBool != false {
      // Whatever it means, the port is protected if it demands certificates.
      let known = Self.keys(in: group).joined(separator: ", ")
      assignments.ignore(
        IgnoredSetting(
          flag: flag, value: nil, problem: "\(start); use one of \(known), or remove it"))
    }
  }

  /// A key may be misspelt, written with its group as one word, or named as on the command line.
  private static func path(intendedBy key: String, in group: String) -> String? {
    let port = group.prefix { $0 != "-" }
    let paths = FlagTable.all.compactMap(\.fileKey) + [clientCommonNames]
    var spellings: [(word: String, path: String)] = []
    for path in paths where path.hasPrefix(group + ".") {
      spellings.append((String(path.dropFirst(group.count + 1)), path))
    }
    for path in paths { spellings += [(path, path), (flags[path] ?? path, path)] }
    let words = spellings.map(\.word)
    let word =
      [key, "\(port)-\(key)"].first(where: words.contains)
      ?? IgnoredSetting.intended(by: key, among: words)
    return spellings.first { $0.word == word }?.path
  }

  /// What may stand in a group, or at the top.
  private static func keys(in group: String) -> [String] {
    let start = group.isEmpty ? "" : group + "."
    let paths = FlagTable.all.compactMap(\.fileKey) + (group.isEmpty ? groups.sorted() : [])
    return paths.filter { $0.hasPrefix(start) }.map { String($0.dropFirst(start.count)) }
      .filter { !$0.contains(".") }
  }

  private mutating func set(
    _ flag: String, _ path: String, _ node: YAMLNode
  ) throws(Failure) {
    guard let kind = FlagTable.kind(named: flag) else { return }
    var text = ""
    if case .ignored? = FlagTable.retired(named: flag)?.meaning {
    } else {
      text = try Self.flagText(kind, path, node)
      if kind == .duration { try checkUnitless(flag, path, node) }
    }
    // An empty text is Go's zero value: etcd keeps its default for URL lists then.
    if case .urls = kind, text.isEmpty { return }
    do {
      try assignments.set(flag, text, as: Self.checkedNow(kind))
    } catch {
      switch kind {
      case .urls: throw .line("unexpected error setting up \(Self.reportedName(flag)): \(error)\n")
      case .gates: throw .logged(.init(error.description))
      case .duration, .size, .signedSize, .count, .text, .path, .words:
        throw .logged(
          .init(
            "line \(node.line): invalid value \(Secrets.shown(text).goQuoted) for \(path): \(error)"
          ))
      default:
        throw Self.unmarshal(Self.mismatch("\(node.jsonType) \(text)", path, Self.goType(kind)))
      }
    }
  }

  /// Catches `backup-retention: 30`, which would keep 30 nanoseconds of the past.
  private mutating func checkUnitless(_ flag: String, _ path: String, _ node: YAMLNode)
    throws(Failure)
  {
    guard let number = node.integer, number > 0 else { return }
    let duration = Duration.nanoseconds(number)
    let advice = "add the unit that you mean: ms, s, m (minutes), h, d or w"
    guard duration >= FlagTable.spec(named: flag)?.unitlessMinimum ?? .zero else {
      throw .logged(
        .init("line \(node.line): \(path): \(number) would mean \(number) nanoseconds; \(advice)"))
    }
    guard duration < .milliseconds(1) else { return }
    assignments.note(
      LogRecord(
        .warn, "a duration without a unit is read as nanoseconds, as in etcd", ("key", path),
        ("line", node.line), ("value", duration), ("advice", advice)))
  }

  /// etcd reports this one key under another name; scripts know it so.
  private static func reportedName(_ flag: String) -> String {
    flag == "advertise-client-urls" ? "advertise-peer-urls" : flag
  }

  /// In a file the cluster state is checked later, with its own text.
  private static func checkedNow(_ kind: FlagSpec.Kind) -> FlagSpec.Kind {
    if case .choice = kind { .text } else { kind }
  }

  /// The node as the text the flag would have on a command line.
  private static func flagText(
    _ kind: FlagSpec.Kind, _ path: String, _ node: YAMLNode
  ) throws(Failure) -> String {
    func wrongType() -> Failure {
      unmarshal(mismatch(node.jsonType, path, goType(kind)))
    }
    if case .words = kind, let sequence = node.sequence {
      var words: [String] = []
      for element in sequence {
        guard let word = element.text else { throw wrongType() }
        words.append(word)
      }
      return words.joined(separator: ",")
    }
    guard let scalar = node.text else { throw wrongType() }
    switch kind {
    case .duration:
      if let nanoseconds = node.integer { return "\(nanoseconds)ns" }
      return scalar
    case .size, .signedSize, .count: return node.integer.map { String($0) } ?? scalar
    case .bool:
      guard let value = node.jsonBool else { throw wrongType() }
      return value ? "true" : "false"
    case .unsigned, .unsigned32, .signed:
      guard let value = node.integer else {
        // A number of another kind is told, too.
        let found = node.jsonType == "number" ? "number \(scalar)" : node.jsonType
        throw unmarshal(mismatch(found, path, goType(kind)))
      }
      return String(value)
    default: return scalar
    }
  }

  private static func words(_ node: YAMLNode, _ path: String) throws(Failure) -> [String] {
    var words: [String] = []
    for element in node.sequence ?? [node] {
      guard let word = element.text else {
        throw unmarshal(mismatch(node.jsonType, path, "[]string"))
      }
      words.append(word)
    }
    return words
  }

  private static func goType(_ kind: FlagSpec.Kind) -> String {
    switch kind {
    case .text, .path, .urls, .choice, .gates: "string"
    case .words: "[]string"
    case .bool: "bool"
    case .unsigned, .size, .count: "uint64"
    case .unsigned32: "uint32"
    case .signed, .signedSize: "int64"
    case .duration: "time.Duration"
    }
  }

  private static func mismatch(_ found: String, _ path: String, _ type: String) -> String {
    "json: cannot unmarshal \(found) into Go struct field configYAML.\(path) of type \(type)"
  }

  private static func unmarshal(_ reason: String) -> Failure {
    .logged(ConfigurationError("error unmarshaling JSON: while decoding JSON: \(reason)"))
  }
}

extension YAMLNode {
  fileprivate var isNull: Bool { scalar?.meaning == .null }

  /// What a value means that templates may have put in quotes.
  private var unquoted: YAMLScalar.Meaning? {
    text.map { YAMLScalar(text: $0, isPlain: true).meaning }
  }

  fileprivate var jsonBool: Bool? {
    if case .bool(let value) = unquoted { value } else { nil }
  }

  /// Also a whole number that is written like `8.589934592e+09`: for YAML and JSON it is the same.
  fileprivate var integer: Int? {
    switch unquoted {
    case .integer(let value): value
    case .float(let value): Int(exactly: value)
    default: nil
    }
  }

  /// What the value becomes in JSON, in the words of Go's decoder.
  fileprivate var jsonType: String {
    switch value {
    case .mapping: "object"
    case .sequence: "array"
    case .scalar(let scalar):
      switch scalar.meaning {
      case .bool: "bool"
      case .integer, .float: "number"
      case .null, .text: "string"
      }
    }
  }
}
