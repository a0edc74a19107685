import ApusBase
import ApusYAML

/// The outcome of reading a cluster.conf.
public struct ClusterFileOutcome {
  /// Present if there is no mistake.
  public let file: ClusterFile?
  /// Mistakes and warnings, by line.
  public let problems: [ClusterFileProblem]

  public var mistakes: [ClusterFileProblem] { problems.filter { $0.severity == .mistake } }
}

/// Text in, a checked cluster or every mistake out; use ``parse(_:path:)``.
public struct ClusterFileParser {
  private let path: String
  private var problems: [ClusterFileProblem] = []
  /// Keys that a misspelt one was taken for, in the mapping that is being read; these do not
  /// count as missing too.
  private var meant: [String] = []
  private var dataDirectory: (path: String, line: Int)?
  private var restart = RestartPolicy.never
  private var hasAutomaticTLS = false
  private var isRelayed = false
  private var defaults: [MemberFlag] = []
  private var members: [MemberPlan] = []

  /// - Parameter path: where the text comes from; a relative `data-dir` is seen from its folder.
  public static func parse(_ text: String, path: String) -> ClusterFileOutcome {
    var parser = ClusterFileParser(path: path)
    parser.read(text)
    return parser.outcome()
  }

  private init(path: String) { self.path = path }

  private func outcome() -> ClusterFileOutcome {
    let sorted = problems.enumerated()
      .sorted { ($0.element.line, $0.offset) < ($1.element.line, $1.offset) }
      .map(\.element)
    guard let dataDirectory, !sorted.contains(where: { $0.severity == .mistake }) else {
      return ClusterFileOutcome(file: nil, problems: sorted)
    }
    let file = ClusterFile(
      path: path, dataDirectory: Path.join(Path.directory(of: path), dataDirectory.path),
      dataDirectoryLine: dataDirectory.line, restart: restart, members: members,
      isRelayed: isRelayed)
    return ClusterFileOutcome(
      file: hasAutomaticTLS ? AutomaticTLS.applied(to: file) : file, problems: sorted)
  }

  private mutating func report(_ node: YAMLNode?, _ text: String, instead: String? = nil) {
    problems.append(ClusterFileProblem(node?.line ?? 0, text, instead: instead))
  }

  private mutating func warn(_ line: Int, _ text: String, instead: String? = nil) {
    problems.append(ClusterFileProblem(line, text, instead: instead, severity: .warning))
  }

  // MARK: Top level

  private mutating func read(_ text: String) {
    let root: YAMLNode?
    do {
      root = try ClusterFileText.compose(text)
    } catch {
      problems.append(error.problem)
      return
    }
    guard let root, !isNull(root) else {
      return report(nil, "the file is empty", instead: Self.example)
    }
    guard let top = root.mapping else {
      return report(root, "the file is not a mapping of `key: value`", instead: Self.example)
    }
    for (key, value) in top {
      switch ClusterKey(rawValue: key.text ?? "") {
      case .dataDirectory: readDataDirectory(value)
      case .restart: readRestart(value)
      case .tls: readTLS(value)
      case .network: readNetwork(value)
      case .defaults: readDefaults(value)
      case .members: break
      case nil: reportUnknownTopKey(key, key.text ?? "")
      }
    }
    for key in [ClusterKey.dataDirectory, .members]
    where root[key.rawValue] == nil && !meant.contains(key.rawValue) {
      report(nil, "`\(key.rawValue)` is missing", instead: key.example)
    }
    guard let list = root[ClusterKey.members.rawValue] else { return }
    readMembers(list)
    problems += AddressCheck(members).problems
    if hasAutomaticTLS { problems += AutomaticTLS.conflicts(members) }
  }

  private static let example =
    "\(ClusterKey.dataDirectory.example), and \(ClusterKey.members.example)"

  private mutating func reportUnknownTopKey(_ key: YAMLNode, _ name: String) {
    let keys = ClusterKey.allCases.map(\.rawValue)
    if let near = Spelling.nearest(to: name, among: keys) {
      report(key, "unknown key `\(name)`, did you mean `\(near)`?", instead: "\(near):")
      meant.append(near)
    } else if FlagAdvice.contains(name) {
      report(
        key, "`\(name)` is a member flag", instead: "the flag under `defaults:`, indented")
    } else {
      report(key, "unknown key `\(name)`", instead: keys.joined(separator: ", "))
    }
  }

  private mutating func readDataDirectory(_ node: YAMLNode) {
    guard let text = scalar(node), !text.isEmpty else {
      return report(node, "`data-dir` is not a path", instead: ClusterKey.dataDirectory.example)
    }
    dataDirectory = (text, node.line)
  }

  private mutating func readRestart(_ node: YAMLNode) {
    guard let policy = scalar(node).flatMap(RestartPolicy.init) else {
      let text = scalar(node).map { " \"\($0)\"" } ?? " that"
      return report(
        node, "`restart` cannot be\(text)", instead: ClusterKey.restart.example)
    }
    restart = policy
  }

  private mutating func readTLS(_ node: YAMLNode) {
    guard let mode = scalar(node), ["auto", "manual"].contains(mode) else {
      return report(node, "`tls` must be auto or manual", instead: "tls: auto")
    }
    hasAutomaticTLS = mode == "auto"
  }

  private mutating func readNetwork(_ node: YAMLNode) {
    guard let mode = scalar(node), ["direct", "relayed"].contains(mode) else {
      return report(node, "`network` must be direct or relayed", instead: "network: relayed")
    }
    isRelayed = mode == "relayed"
  }

  private mutating func readDefaults(_ node: YAMLNode) {
    if isNull(node) { return }
    guard let mapping = node.mapping else {
      return report(
        node, "`defaults` is not a mapping of `flag: value`", instead: ClusterKey.defaults.example)
    }
    for (key, value) in mapping {
      if [MemberKey.clientURL, .peerURL].map(\.rawValue).contains(key.text) {
        report(
          key, "`\(key.text ?? "")` must differ between members",
          instead: "the key under each member")
      } else if let flag = readFlag(key, value) {
        defaults.append(flag)
      }
    }
  }

  // MARK: Flags

  private mutating func readFlag(_ key: YAMLNode, _ value: YAMLNode) -> MemberFlag? {
    guard let written = key.text, !written.isEmpty else {
      report(key, "a flag name must be a string", instead: "log-level: info")
      return nil
    }
    let name = String(written.drop { $0 == "-" })
    if name != written {
      report(key, "flags are written without dashes here: `\(written)`", instead: "\(name):")
      return nil
    }
    if let advice = DerivedFlag.advice(on: name) {
      report(key, "the launcher sets the flag `\(name)` itself", instead: advice)
      return nil
    }
    guard let text = flagValue(value) else {
      report(value, "`\(name)` needs one value", instead: "\(name): VALUE")
      return nil
    }
    let line = key.line
    if !FlagAdvice.contains(name) {
      if let near = Spelling.nearest(to: name, among: FlagAdvice.names) {
        report(
          key, "unknown flag `\(name)`, did you mean `\(near)`?",
          instead: "\(near): \(Secrets.shown(text, of: near))")
        return nil
      }
      warn(line, "`\(name)` is not a known flag; the member may reject it")
    } else if let problem = FlagAdvice.problem(flag: name, value: text) {
      report(value, problem.text, instead: problem.instead)
      return nil
    }
    return MemberFlag(
      name: name, value: FlagAdvice.value(text, of: name, from: Path.directory(of: path)),
      line: line)
  }

  /// A scalar as it is written, or a list joined by commas.
  private func flagValue(_ node: YAMLNode) -> String? {
    if let text = scalar(node) { return text }
    guard let list = node.sequence else { return nil }
    let texts = list.map { scalar($0) }
    return texts.contains(nil) || texts.isEmpty
      ? nil : texts.compactMap(\.self).joined(separator: ",")
  }

  // MARK: Members

  private mutating func readMembers(_ node: YAMLNode) {
    guard let list = node.sequence else {
      return report(node, "`members` is not a list", instead: ClusterKey.members.example)
    }
    if list.isEmpty {
      return report(node, "`members` is empty", instead: ClusterKey.members.example)
    }
    var names: [(name: String, line: Int)] = []
    for element in list {
      guard let mapping = element.mapping else {
        report(element, "a member must be a mapping of `key: value`", instead: "- name: m1")
        continue
      }
      readMember(element, mapping, &names)
    }
    if list.count % 2 == 0 {
      warn(
        node.line,
        "\(list.count) voters tolerate no more failures than \(list.count - 1)",
        instead: "\(list.count - 1) or \(list.count + 1) members")
    }
  }

  private mutating func readMember(
    _ node: YAMLNode, _ mapping: [(key: YAMLNode, value: YAMLNode)],
    _ names: inout [(name: String, line: Int)]
  ) {
    var name: (text: String, line: Int)?
    var client: (url: EtcdURL, line: Int)?
    var peer: (url: EtcdURL, line: Int)?
    var own: [MemberFlag] = []
    meant = []
    for (key, value) in mapping {
      switch MemberKey(rawValue: key.text ?? "") {
      case .name: name = readName(value, &names)
      case .clientURL: client = readURL(value, MemberKey.clientURL.defaultPort)
      case .peerURL: peer = readURL(value, MemberKey.peerURL.defaultPort)
      case nil:
        let other = key.text ?? ""
        if let near = Spelling.nearest(to: other, among: MemberKey.allCases.map(\.rawValue)),
          !FlagAdvice.contains(other)
        {
          report(key, "unknown key `\(other)`, did you mean `\(near)`?", instead: "\(near):")
          meant.append(near)
        } else if let flag = readFlag(key, value) {
          if flag.name == "initial-cluster-token" {
            report(
              key, "all members must have the same `\(flag.name)`",
              instead: "the flag under `defaults:`")
          }
          own.append(flag)
        }
      }
    }
    let shown = name.map { "member \($0.text)" } ?? "a member"
    for key in MemberKey.allCases
    where node[key.rawValue] == nil && !meant.contains(key.rawValue) {
      // A member begins with its name, and so with a dash.
      let (whose, dash) = key == .name ? ("a member", "- ") : (shown, "")
      report(node, "\(whose) has no `\(key.rawValue)`", instead: dash + key.example)
    }
    guard let name, let client, let peer else { return }
    let flags = defaults.filter { flag in !own.contains { $0.name == flag.name } } + own
    members.append(
      MemberPlan(
        name: name.text, line: node.line, clientURL: client.url,
        clientURLLine: client.line, peerURL: peer.url, peerURLLine: peer.line, flags: flags))
  }

  private mutating func readName(
    _ node: YAMLNode, _ names: inout [(name: String, line: Int)]
  ) -> (text: String, line: Int)? {
    guard let name = scalar(node), !name.isEmpty else {
      report(node, "a member's `name` is empty", instead: MemberKey.name.example)
      return nil
    }
    if !Self.isUsable(name) {
      report(
        node, "`\(name)` cannot be a name, because it is also used for the member's directory",
        instead: "a name of letters, digits, - and _, such as m1")
      return nil
    }
    let line = node.line
    if let earlier = names.first(where: { $0.name == name }) {
      report(
        node, "the name `\(name)` is already used in line \(earlier.line)",
        instead: "name: \(Self.freeName(names.map(\.name)))")
      return nil
    }
    names.append((name, line))
    return (name, line)
  }

  /// Of files and folders that the launcher puts beside the members' data.
  private static let ownEndings = ["log", "sock", "lock", "json", "1", "new", "removed"]

  private static func isUsable(_ name: String) -> Bool {
    let allowed = name.unicodeScalars.allSatisfy { scalar in
      scalar.isASCII
        && (scalar.properties.isAlphabetic || scalar.properties.numericType != nil
          || scalar == "-" || scalar == "_" || scalar == ".")
    }
    let ending = name.split(separator: ".").last.map(String.init) ?? ""
    let isOurs = name.contains(".") && Self.ownEndings.contains(ending)
    return allowed && !isOurs && !name.hasPrefix(".") && !name.hasPrefix("-")
  }

  private static func freeName(_ taken: [String]) -> String {
    var number = taken.count + 1
    while taken.contains("m\(number)") { number += 1 }
    return "m\(number)"
  }

  private mutating func readURL(_ node: YAMLNode, _ port: UInt16) -> (url: EtcdURL, line: Int)? {
    guard let text = scalar(node), !text.isEmpty else {
      report(node, "this is not a URL", instead: "http://127.0.0.1:\(port)")
      return nil
    }
    do {
      return (try EtcdURL(listening: text, defaultPort: port), node.line)
    } catch {
      report(node, error.text, instead: error.instead)
      return nil
    }
  }

  // MARK: Nodes

  /// A plain value as it is written; nil for lists, mappings and null.
  private func scalar(_ node: YAMLNode) -> String? {
    isNull(node) ? nil : node.text
  }

  private func isNull(_ node: YAMLNode) -> Bool { node.scalar?.meaning == .null }
}
