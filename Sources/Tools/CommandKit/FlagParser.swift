// Command line flags in pflag's grammar.

import ApusBase

/// A flag that a command knows.
public struct FlagSpec: Sendable {
  public enum Kind: Sendable { case bool, string, int64, size, duration, list }

  public let name: String
  public var shorthand: Character?
  public let kind: Kind
  /// What it may be, for completion; empty if that is not a short list.
  public let values: [String]
  /// The value without the flag, in its text form.
  public let initial: String
  public let usage: String
  /// The command fails without it.
  public var isRequired = false

  public init(
    _ name: String, _ kind: Kind, _ initial: String, short: Character? = nil,
    values: [String] = [], _ usage: String
  ) {
    self.name = name
    self.kind = kind
    self.values = values
    self.initial = initial
    self.usage = usage
    shorthand = short
  }

  /// The same flag, without which the command fails.
  public var required: FlagSpec {
    var flag = self
    flag.isRequired = true
    return flag
  }

  /// A switch that is off unless given.
  public static func toggle(_ name: String, short: Character? = nil, _ usage: String) -> FlagSpec {
    FlagSpec(name, .bool, "false", short: short, usage)
  }

  /// How errors call it.
  fileprivate var label: String { shorthand.map { "-\($0), --\(name)" } ?? "--\(name)" }
}

/// Words that do not fit the grammar, in pflag's words.
public struct FlagError: Error, Equatable {
  public let description: String
}

/// The values of flags, read by name. Asking for a flag that is not declared is a bug and traps.
public struct FlagValues: Sendable {
  private var specs: [String: FlagSpec] = [:]
  private var texts: [String: [String]] = [:]

  public init(_ flags: [FlagSpec]) {
    for flag in flags { specs[flag.name] = flag }
  }

  /// Whether the flag was given.
  public func isSet(_ name: String) -> Bool { texts[name] != nil }

  /// Sets a flag as from the command line; later values replace earlier ones, lists grow.
  public mutating func set(_ name: String, _ text: String) throws(FlagError) {
    guard let flag = specs[name] else { preconditionFailure("no flag \(name)") }
    if let reason = Self.fault(flag.kind, text) {
      throw FlagError(
        description: "invalid argument \(GoText.quote(text)) for \(GoText.quote(flag.label)) "
          + "flag: \(reason)")
    }
    texts[name, default: []].append(text)
  }

  private static func fault(_ kind: FlagSpec.Kind, _ text: String) -> String? {
    switch kind {
    case .string, .list: return nil
    case .bool:
      do throws(GoNumberError) {
        _ = try GoNumber.bool(text)
        return nil
      } catch { return error.description }
    case .int64:
      do throws(GoNumberError) {
        _ = try GoNumber.int64(text, base: 0)
        return nil
      } catch { return error.description }
    case .size:
      do throws(ByteSize.ParseError) {
        _ = try parseSize(text)
        return nil
      } catch { return error.description }
    case .duration:
      do throws(GoDuration.ParseError) {
        _ = try GoDuration.parse(text)
        return nil
      } catch { return error.description }
    }
  }

  /// A plain number is read by Go's rules, so that it means the same as for etcd's tools.
  private static func parseSize(_ text: String) throws(ByteSize.ParseError) -> Int64 {
    if let bytes = try? GoNumber.int64(text, base: 0) { return bytes }
    return try ByteSize.parse(text)
  }

  private func spec(_ name: String, _ kind: FlagSpec.Kind) -> FlagSpec {
    guard let flag = specs[name], flag.kind == kind else { preconditionFailure("no flag \(name)") }
    return flag
  }

  private func text(_ name: String, _ kind: FlagSpec.Kind) -> String {
    let flag = spec(name, kind)
    return texts[name]?.last ?? flag.initial
  }

  public func bool(_ name: String) -> Bool { (try? GoNumber.bool(text(name, .bool))) ?? false }
  public func string(_ name: String) -> String { text(name, .string) }

  /// The values of all uses. Unlike those of a list, they may contain commas.
  public func strings(_ name: String) -> [String] { texts[spec(name, .string).name] ?? [] }

  public func int64(_ name: String) -> Int64 {
    (try? GoNumber.int64(text(name, .int64), base: 0)) ?? 0
  }

  public func size(_ name: String) -> Int64 { (try? Self.parseSize(text(name, .size))) ?? 0 }

  public func duration(_ name: String) -> Duration {
    (try? GoDuration.parse(text(name, .duration))) ?? .zero
  }

  /// The items of all uses; the first use replaces the default.
  public func list(_ name: String) -> [String] {
    let flag = spec(name, .list)
    return (texts[name] ?? [flag.initial]).flatMap { text -> [String] in
      text.isEmpty
        ? [] : text.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
    }
  }

  /// For `--debug`.
  public func shown(_ name: String) -> String {
    guard let flag = specs[name] else { return "" }
    switch flag.kind {
    case .list: return "[" + list(name).joined(separator: " ") + "]"
    case .bool: return String(bool(name))
    case .int64: return String(int64(name))
    case .size: return String(size(name))
    case .duration: return GoDuration.format(duration(name))
    case .string: return string(name)
    }
  }
}

/// A command's words, taken apart.
public struct ParsedWords: Sendable {
  public var flags: FlagValues
  public var positionals: [String] = []
  /// How many positionals stood before `--`; nil without one.
  public var dashIndex: Int?
  public var asksForHelp = false
}

public enum FlagParser {
  /// Parses `--f v`, `--f=v`, `-f v`, `-fv`, `-f=v`, interleaved with positionals, up to `--`.
  public static func parse(_ words: [String], _ flags: [FlagSpec]) throws(FlagError) -> ParsedWords
  {
    var parsed = ParsedWords(flags: FlagValues(flags))
    var rest = words[...]
    while let word = rest.popFirst() {
      if word == "--" {
        parsed.dashIndex = parsed.positionals.count
        parsed.positionals += rest
        break
      }
      if word.hasPrefix("--") {
        try parseLong(word, &rest, flags, &parsed)
      } else if word.hasPrefix("-"), word.count > 1 {
        try parseShort(word, &rest, flags, &parsed)
      } else {
        parsed.positionals.append(word)
      }
    }
    return parsed
  }

  private static func parseLong(
    _ word: String, _ rest: inout ArraySlice<String>, _ flags: [FlagSpec],
    _ parsed: inout ParsedWords
  ) throws(FlagError) {
    let body = word.dropFirst(2)
    let name = String(body.prefix { $0 != "=" })
    let value = body.count > name.count ? String(body.dropFirst(name.count + 1)) : nil
    guard !name.isEmpty, !name.hasPrefix("-") else {
      throw FlagError(description: "bad flag syntax: \(Secrets.shown(word: word))")
    }
    guard let flag = flags.first(where: { $0.name == name }) else {
      if name == "help" { return parsed.asksForHelp = true }
      throw FlagError(description: "unknown flag: --\(name)")
    }
    if let value {
      try parsed.flags.set(name, value)
    } else if flag.kind == .bool {
      try parsed.flags.set(name, "true")
    } else if let next = rest.popFirst() {
      try parsed.flags.set(name, next)
    } else {
      throw FlagError(description: "flag needs an argument: --\(name)")
    }
  }

  /// Other tools take a login as `-pPASSWORD` or `-uNAME:PASSWORD`.
  private static func shown(unknown word: String, _ flags: [FlagSpec]) -> String {
    let name = word.dropFirst().prefix { $0 != "=" }
    let mayBeLogin =
      word.count > 2 && ["p", "u"].contains(name.first) && !flags.contains { $0.name == name }
    return mayBeLogin ? word.prefix(2) + Secrets.placeholder : Secrets.shown(word: word)
  }

  private static func parseShort(
    _ word: String, _ rest: inout ArraySlice<String>, _ flags: [FlagSpec],
    _ parsed: inout ParsedWords
  ) throws(FlagError) {
    var letters = word.dropFirst()
    while let letter = letters.popFirst() {
      guard let flag = flags.first(where: { $0.shorthand == letter }) else {
        if letter == "h" {
          parsed.asksForHelp = true
          continue
        }
        throw FlagError(
          description: "unknown shorthand flag: '\(letter)' in \(shown(unknown: word, flags))")
      }
      if letters.first == "=" {
        return try parsed.flags.set(flag.name, String(letters.dropFirst()))
      }
      if flag.kind == .bool {
        try parsed.flags.set(flag.name, "true")
        continue
      }
      if !letters.isEmpty { return try parsed.flags.set(flag.name, String(letters)) }
      guard let next = rest.popFirst() else {
        throw FlagError(description: "flag needs an argument: '\(letter)' in \(word)")
      }
      return try parsed.flags.set(flag.name, next)
    }
  }
}
