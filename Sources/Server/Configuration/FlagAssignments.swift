import ApusBase
import ApusObservability

/// Flag values on their way in, under present names and those of earlier releases, and what is to be said
/// about them.
struct FlagAssignments {
  private(set) var values = FlagValues()
  private(set) var records: [LogRecord] = []
  /// Refusals of retired flags; they are told after everything has been read.
  private(set) var refusals: [ConfigurationError] = []
  private(set) var ignored: [IgnoredSetting] = []

  mutating func ignore(_ setting: IgnoredSetting) { ignored.append(setting) }

  mutating func note(_ record: LogRecord) { records.append(record) }

  /// Sets a flag under a present name.
  mutating func set(_ name: String, to value: FlagValue) { values.set(name, to: value) }

  /// Sets one flag under its present or a retired name.
  mutating func set(_ name: String, _ text: String, as kind: FlagSpec.Kind) throws(FlagValueError) {
    let retired = FlagTable.retired(named: name)
    if case .ignored(_, let reason)? = retired?.meaning { return warnRetired(name, reason) }
    let value = try FlagValue(text, kind: kind)
    guard let retired else { return values.set(name, to: value) }
    switch retired.meaning {
    case .renamed(let target):
      values.set(target, to: value)
      warnRetired(name, "use --\(target) instead")
    case .gate(let gate):
      guard case .bool(let enabled) = value else { return }
      values.set("feature-gates", to: .gates(try FeatureGates.parse("\(gate)=\(enabled)")))
      warnRetired(name, "use --feature-gates=\(gate)=\(enabled) instead")
    case .ignored: break
    case .refusedUnless(let harmless, let kind, let reason, let onlyWithoutData):
      // Compared as values, so that `0` and `f` are `false`.
      if harmless.contains(where: { (try? FlagValue($0, kind: kind)) == value }) {
        return warnRetired(name, RetiredFlag.noEffect)
      }
      let refusal = ConfigurationError(
        "--\(name) is set to \(Secrets.shown(text).goQuoted), but \(reason)")
      if onlyWithoutData {
        values.bootstrapObstacle = refusal
      } else {
        refusals.append(refusal)
      }
    case .debugLevel:
      if value == .bool(true) { values.set("log-level", to: .text("debug")) }
      warnRetired(name, "use --log-level=debug instead")
    }
  }

  mutating func allowClients(commonNames: [String]) {
    values.clientAllowedCommonNames = commonNames
  }

  private mutating func warnRetired(_ name: String, _ advice: String) {
    note(
      LogRecord(
        .warn, "deprecated flag of an earlier etcd release is set", ("flag", name),
        ("advice", advice)))
  }
}
