/// One command line flag: what it is called, what it takes, and how far it is honoured.
public struct FlagSpec: Sendable {
  public enum Kind: Sendable, Equatable {
    case text
    /// A file or folder, relative to the working directory.
    case path
    case bool
    case unsigned
    /// At most 2^32-1; bad numbers are reported in Go's strconv words, as etcd does here.
    case unsigned32
    case signed
    /// A number of bytes, or a size with a unit.
    case size
    /// A size that may also be a negative number.
    case signedSize
    /// A number of these units of time, or a duration that is a multiple of the unit.
    case count(of: Duration)
    case duration
    /// Comma-separated URLs, or exactly the text `allowing` (`*`, or empty).
    case urls(allowing: String?)
    /// Comma-separated words, sorted, without duplicates.
    case words
    case choice([String])
    /// `Gate=bool,...`
    case gates
  }

  public enum Support: Sendable, Equatable {
    case supported
    /// Does less than in etcd. The help text says what is missing.
    case partial
    /// Parsed and checked, then ignored; said once in the log when set to another value.
    case accepted
    /// A feature that Apus lacks and that a member can do without. Turning it on logs a warning
    /// with this explanation.
    case missing(String)
    /// Left out for good; another value than the default is refused with this advice.
    case refused(String)
  }

  /// Where a `--config-file` has the flag.
  enum FileKey {
    /// At the top, under its own name.
    case sameName
    /// In a group: `socket-options.reuse-port`.
    case at(String)
    case missing
  }

  public let name: String
  public let kind: Kind
  public let defaultText: String
  public let help: String
  public let support: Support
  /// Its path in a `--config-file`; nil if it cannot stand in one.
  let fileKey: String?
  /// In a `--config-file`, a duration without a unit is in nanoseconds. Below this, its author must
  /// have meant another unit, and it is refused. It is zero for etcd's flags, as etcd refuses none.
  let unitlessMinimum: Duration

  /// - Parameter default: a bool flag's is false, that of others empty, unless one is given.
  init(
    _ name: String, _ kind: Kind, default text: String? = nil, _ help: String,
    support: Support = .supported, key: FileKey = .sameName, unitlessMinimum: Duration = .zero
  ) {
    self.unitlessMinimum = unitlessMinimum
    self.name = name
    self.kind = kind
    defaultText = text ?? (kind == .bool ? "false" : "")
    self.help = help
    self.support = support
    fileKey =
      switch key {
      case .sameName: name
      case .at(let path): path
      case .missing: nil
      }
  }

  /// `ETCD_` + upper case, `-` as `_`.
  public var environmentName: String { FlagTable.environmentName(of: name) }

  /// All that it may be, if that is a short list.
  public var choices: [String] {
    switch kind {
    case .bool: ["true", "false"]
    case .choice(let words): words
    default: []
    }
  }
}
