// What a command is, and how words find it.

import ApusBase

/// A command or a group of commands.
public struct CommandSpec: Sendable {
  public enum Group: String, Sendable, CaseIterable {
    case keyValue = "Key-value commands"
    case cluster = "Cluster maintenance commands"
    case concurrency = "Concurrency commands"
    case authentication = "Authentication commands"
    case utility = "Utility commands"
  }

  public typealias Action = @Sendable (Invocation) async throws(CommandFailure) -> Void

  public let name: String
  /// The words after the name in the usage line.
  public let arguments: String
  public let summary: String
  /// Command lines for the help, without the name of the program.
  public let examples: [String]
  public var details = ""
  public var group: Group?
  public var flags: [FlagSpec] = []
  public var subcommands: [CommandSpec] = []
  /// Nil for a group: it prints its help.
  public var action: Action?
  /// Of a root: the flags of all commands, if each usage text shall list them. Nil if a command
  /// `options` does.
  public var listedGlobalFlags: [FlagSpec]?
  /// Flags after the name are not looked at.
  public var ignoresFlags = false
  /// Not in lists of commands.
  public var isHidden = false
  /// No abbreviation stands for it: for commands that etcd's tools lack, so that abbreviations mean
  /// the same here and there.
  private let needsWholeName: Bool

  public init(
    _ name: String, _ arguments: String = "", _ summary: String, examples: [String] = [],
    details: String = "", group: Group? = nil, flags: [FlagSpec] = [],
    subcommands: [CommandSpec] = [], needsWholeName: Bool = false, action: Action? = nil
  ) {
    self.name = name
    self.arguments = arguments
    self.summary = summary
    self.examples = examples
    self.details = details
    self.group = group
    self.flags = flags
    self.subcommands = subcommands
    self.needsWholeName = needsWholeName
    self.action = action
  }

  /// The flags of this command and of all commands below it.
  fileprivate var flagsOfSubtree: [FlagSpec] { flags + subcommands.flatMap(\.flagsOfSubtree) }

  private var isAbbreviable: Bool { !isHidden && !needsWholeName }

  /// The subcommand with this name, or the only one that starts with it.
  public func subcommand(_ word: String) -> CommandSpec? {
    if let exact = subcommands.first(where: { $0.name == word }) { return exact }
    let matching = subcommands.filter { $0.isAbbreviable && $0.name.hasPrefix(word) }
    return matching.count == 1 && !word.isEmpty ? matching[0] : nil
  }

  /// Names close to a word that is none: within edit distance 2, or starting with it. As in cobra,
  /// `help` is none of them.
  public func suggestions(for word: String) -> [String] {
    let wanted = word.lowercased()
    return subcommands.filter { $0.isAbbreviable && $0.name != "help" }.map(\.name).filter {
      Spelling.distance(wanted, $0) <= 2 || $0.hasPrefix(wanted)
    }
  }
}

/// A command found in the words of a command line.
public struct CommandMatch: Sendable {
  /// From the root to the command.
  public var path: [CommandSpec]
  /// The words without those that name the command.
  public var words: [String]
  /// The first word that is neither a flag nor a command name.
  public var firstPositional: String?

  /// Finds the command that `words` name. Flags may stand anywhere, and values of flags are not
  /// taken for names.
  public init(root: CommandSpec, words: [String], globalFlags: [FlagSpec]) {
    path = [root]
    self.words = words
    var index = 0
    var command = root
    while index < self.words.count, !command.subcommands.isEmpty {
      let word = self.words[index]
      if word == "--" { break }
      if word.hasPrefix("-"), word.count > 1 {
        let next = self.words.dropFirst(index + 1).first.flatMap(command.subcommand)
        index += Self.takesNextWord(word, command.flags + globalFlags, before: next) ? 2 : 1
        continue
      }
      guard let next = command.subcommand(word) else {
        firstPositional = word
        break
      }
      path.append(next)
      command = next
      self.words.remove(at: index)
    }
  }

  /// Whether the word after a flag is the flag's value.
  ///
  /// A flag that is not known yet may belong to a subcommand, so cobra assumes that it has a value
  /// (`stripFlags` in command.go). Unlike cobra, this also accepts a subcommand's boolean flag.
  /// - Parameter next: the subcommand that the following word would name.
  private static func takesNextWord(
    _ word: String, _ flags: [FlagSpec], before next: CommandSpec?
  ) -> Bool {
    guard !word.contains("="), word.hasPrefix("--") || word.count == 2 else { return false }
    let candidates = flags + [.toggle("help", short: "h", "")] + (next?.flagsOfSubtree ?? [])
    let flag = candidates.first { flag in
      word == "--" + flag.name || flag.shorthand.map { word == "-\($0)" } == true
    }
    return flag?.kind != .bool
  }
}

/// What a command gets.
public struct Invocation: Sendable {
  public var flags: FlagValues
  public let positionals: [String]
  /// How many positionals stood before `--`; nil without one.
  public let dashIndex: Int?
  public let console: Console
  public let environment: [String: String]
  /// From the root command to this one.
  public let path: [CommandSpec]
  /// Those that every command of the program has.
  public let globalFlags: [FlagSpec]

  /// Whether the program runs under the name of etcd's tool, as installers run it.
  public var isCalledAsEtcdTool: Bool { path.first?.name.hasPrefix("etcd") == true }

  /// `$TMPDIR`, or else `/var/tmp` if it exists, because `/tmp` is often in memory.
  public var temporaryDirectory: String {
    if let given = environment["TMPDIR"], !given.isEmpty { return given }
    return (try? FileSystem.isDirectory("/var/tmp")) == true ? "/var/tmp" : "/tmp"
  }
}
