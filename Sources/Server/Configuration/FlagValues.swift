import ApusBase

/// What one flag was set to.
public enum FlagValue: Sendable, Equatable {
  case text(String)
  case bool(Bool)
  case unsigned(UInt64)
  case signed(Int64)
  case duration(Duration)
  case urls([EtcdURL])
  case words([String])
  case gates([FeatureGates.Assignment])
}

/// Why a flag's text was refused; the tail of `invalid value "x" for flag -f: ...`.
public struct FlagValueError: Error, Equatable, CustomStringConvertible {
  public let description: String
  public init(_ description: String) { self.description = description }
  public static let syntax = FlagValueError("parse error")
  public static let range = FlagValueError("value out of range")

  static func syntax(advice: String) -> FlagValueError { FlagValueError("parse error: \(advice)") }
}

extension FlagValue {
  /// Reads `text` by the rules Go applies to this kind of flag.
  public init(_ text: String, kind: FlagSpec.Kind) throws(FlagValueError) {
    guard !Secrets.hasPrivateKey(text) else { throw FlagValueError(Secrets.privateKeyProblem) }
    switch kind {
    case .text, .path: self = .text(text)
    case .bool:
      guard let value = try? GoNumber.bool(text) else { throw .syntax }
      self = .bool(value)
    case .unsigned:
      do { self = .unsigned(try GoNumber.uint64(text, base: 0)) } catch {
        throw error.isOutOfRange ? .range : .syntax
      }
    case .unsigned32:
      do { self = .unsigned(UInt64(try GoNumber.uint32(text, base: 0))) } catch {
        throw FlagValueError(error.description)
      }
    case .signed:
      do { self = .signed(try GoNumber.int64(text, base: 0)) } catch {
        throw error.isOutOfRange ? .range : .syntax
      }
    case .size, .signedSize, .count:
      // A plain number is read by Go's rules, so that it means the same as for etcd.
      do { self = try FlagValue(text, kind: kind == .signedSize ? .signed : .unsigned) } catch {
        guard error == .syntax else { throw error }
        self = try Self.parseWithUnit(text, kind: kind)
      }
    case .duration: self = .duration(try Self.parseDuration(text))
    case .urls(let allowed):
      // A wildcard or "none" is held as an empty list.
      if let allowed, text == allowed {
        self = .urls([])
        return
      }
      do { self = .urls(try EtcdURL.parseList(text)) } catch {
        throw FlagValueError(error.description)
      }
    case .words: self = .words(Self.words(text))
    case .choice(let words):
      guard words.contains(text) else { throw FlagValueError("invalid value") }
      self = .text(text)
    case .gates: self = .gates(try FeatureGates.parse(text))
    }
  }

  private static func parseDuration(_ text: String) throws(FlagValueError) -> Duration {
    do { return try GoDuration.parse(text) } catch {
      if case .comma = error { throw .syntax(advice: error.description) }
      throw .syntax(advice: "write a number and a unit: ms, s, m (minutes), h, d or w")
    }
  }

  private static func parseWithUnit(
    _ text: String, kind: FlagSpec.Kind
  ) throws(FlagValueError) -> FlagValue {
    if case .count(let unit) = kind {
      let (count, rest) = try parseDuration(text).wholeNanoseconds
        .quotientAndRemainder(dividingBy: unit.wholeNanoseconds)
      guard count >= 0, rest == 0 else {
        throw .syntax(advice: "write a positive multiple of \(GoDuration.format(unit))")
      }
      return .unsigned(UInt64(count))
    }
    do {
      let bytes = try ByteSize.parse(text)
      return kind == .signedSize ? .signed(bytes) : .unsigned(UInt64(bytes))
    } catch { throw .syntax(advice: error.description) }
  }

  private static func words(_ text: String) -> [String] {
    var result: [String] = []
    for word in text.split(separator: ",").map(String.init).sorted() where result.last != word {
      result.append(word)
    }
    return result
  }
}

/// The values of all flags: defaults, then whatever was given.
public struct FlagValues: Sendable {
  private var values = FlagValues.defaults
  private var given: Set<String> = []
  /// Common names that client certificates may bear. There is a key for it in files, but no flag.
  public var clientAllowedCommonNames: [String] = []
  /// Why a member without data cannot start with these flags.
  var bootstrapObstacle: ConfigurationError?

  public init() {}

  private static let defaults: [String: FlagValue] = Dictionary(
    uniqueKeysWithValues: FlagTable.all.map { spec in
      if case .urls = spec.kind, spec.defaultText.isEmpty { return (spec.name, .urls([])) }
      guard let value = try? FlagValue(spec.defaultText, kind: spec.kind) else {
        preconditionFailure("flag \(spec.name) has a default that is not of its kind")
      }
      return (spec.name, value)
    })

  public mutating func set(_ name: String, to value: FlagValue) {
    precondition(values[name] != nil, "unknown flag \(name)")
    given.insert(name)
    if case .gates(let new) = value, case .gates(let old)? = values[name] {
      // Later assignments win one by one, so the list is extended, not replaced.
      values[name] = .gates(old + new)
      return
    }
    values[name] = value
  }

  /// Whether the flag was given at all, even with its default value.
  public func isGiven(_ name: String) -> Bool { given.contains(name) }

  /// Whether the flag has another value than it would have had if not given.
  func isChanged(_ name: String) -> Bool { self[name] != Self.defaults[name] }

  public subscript(name: String) -> FlagValue {
    guard let value = values[name] else { preconditionFailure("unknown flag \(name)") }
    return value
  }

  public func text(_ name: String) -> String {
    guard case .text(let value) = self[name] else { preconditionFailure("\(name) is no text") }
    return value
  }
  public func bool(_ name: String) -> Bool {
    guard case .bool(let value) = self[name] else { preconditionFailure("\(name) is no bool") }
    return value
  }
  public func unsigned(_ name: String) -> UInt64 {
    guard case .unsigned(let value) = self[name] else { preconditionFailure("\(name): not uint") }
    return value
  }
  public func signed(_ name: String) -> Int64 {
    guard case .signed(let value) = self[name] else { preconditionFailure("\(name): not int") }
    return value
  }
  public func duration(_ name: String) -> Duration {
    guard case .duration(let value) = self[name] else {
      preconditionFailure("\(name) is no duration")
    }
    return value
  }
  public func urls(_ name: String) -> [EtcdURL] {
    guard case .urls(let value) = self[name] else { preconditionFailure("\(name) is no URL list") }
    return value
  }
  public func words(_ name: String) -> [String] {
    guard case .words(let value) = self[name] else { preconditionFailure("\(name): not a list") }
    return value
  }
  public func gates(_ name: String) -> [FeatureGates.Assignment] {
    guard case .gates(let value) = self[name] else { preconditionFailure("\(name): not gates") }
    return value
  }
}
