// What may come next on a command line.

/// Candidates for the last, perhaps unfinished word.
struct Completion: Equatable {
  struct Candidate: Equatable {
    var word: String
    var summary: String
  }

  var candidates: [Candidate] = []
  /// Names of files may stand here as well.
  var takesFiles = false

  /// - Parameter words: those after the program's name; the last one is to be completed.
  init(root: CommandSpec, globalFlags: [FlagSpec], words: [String]) {
    let current = words.last ?? ""
    let match = CommandMatch(root: root, words: words.dropLast(), globalFlags: globalFlags)
    guard let command = match.path.last else { return }
    let flags = (command.flags + globalFlags).sorted { $0.name < $1.name }
    if let previous = words.dropLast().last, let flag = Self.awaitsValue(previous, flags) {
      add(flag, "", current)
    } else if current.hasPrefix("--"), let equals = current.firstIndex(of: "=") {
      let name = current[..<equals].dropFirst(2)
      guard let flag = flags.first(where: { $0.name == name }) else { return }
      add(flag, "--\(name)=", String(current[equals...].dropFirst()))
    } else if current.hasPrefix("-") {
      candidates = (flags + [.toggle("help", "help for \(command.name)")])
        .map { Candidate(word: "--" + $0.name, summary: $0.usage) }
        .filter { $0.word.hasPrefix(current) }
    } else if match.firstPositional == nil {
      candidates = command.subcommands.filter { !$0.isHidden && $0.name.hasPrefix(current) }
        .sorted { $0.name < $1.name }.map { Candidate(word: $0.name, summary: $0.summary) }
      takesFiles = command.arguments.contains("file")
    }
  }

  /// The flag that takes its value from the word after `word`.
  private static func awaitsValue(_ word: String, _ flags: [FlagSpec]) -> FlagSpec? {
    flags.first { flag in
      flag.kind != .bool
        && (word == "--" + flag.name || flag.shorthand.map { word == "-\($0)" } ?? false)
    }
  }

  private mutating func add(_ flag: FlagSpec, _ start: String, _ value: String) {
    candidates = flag.values.filter { $0.hasPrefix(value) }.map {
      Candidate(word: start + $0, summary: "")
    }
    takesFiles = flag.kind == .string && flag.values.isEmpty
  }
}
