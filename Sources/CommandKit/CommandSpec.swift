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
  public var needsWholeName = false

  public init(
    _ name: String, _ arguments: String = "", _ summary: String, details: String = "",
    group: Group? = nil, flags: [FlagSpec] = [], subcommands: [CommandSpec] = [],
    action: Action? = nil
  ) {
    self.name = name
    self.arguments = arguments
    self.summary = summary
    self.details = details
    self.group = group
    self.flags = flags
    self.subcommands = subcommands
    self.action = action
  }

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
        index += Self.takesNextWord(word, command.flags + globalFlags) ? 2 : 1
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

  private static func takesNextWord(_ word: String, _ flags: [FlagSpec]) -> Bool {
    guard !word.contains("=") else { return false }
    let flag =
      word.hasPrefix("--")
      ? flags.first { $0.name == word.dropFirst(2) }
      : word.count == 2 ? flags.first { $0.shorthand == word.last } : nil
    return flag.map { $0.kind != .bool } ?? false
  }
}
