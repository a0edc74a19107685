public import ApusObservability

/// Which calls the audit log records. Each level includes those before it.
public enum AuditLevel: String, CaseIterable, Sendable {
  case admin, writes, all
}

/// The flags of the audit log.
public struct AuditConfiguration: Sendable {
  static let flags: [FlagSpec] = [
    FlagSpec(
      "audit-log", .path,
      "File to which the member appends one JSON line for each call that it receives. It rotates "
        + "as --log-rotation-config-json says. Without a limit there, old files are deleted once they "
        + "take more space than is free."),
    FlagSpec(
      "audit-level", .choice(AuditLevel.allCases.map(\.rawValue)), default: "writes",
      "Calls in the audit log: 'admin' for logins and administration, 'writes' for all changes "
        + "too, or 'all'. Denied calls are logged at every level."),
  ]

  public let path: String
  public let level: AuditLevel
  public let rotation: LogRotation

  /// Nil without `--audit-log`.
  static func read(_ values: FlagValues) throws(ConfigurationError) -> AuditConfiguration? {
    guard let level = AuditLevel(rawValue: values.text("audit-level")) else {
      throw ConfigurationError("--audit-level must be admin, writes or all")
    }
    let path = values.text("audit-log")
    guard !path.isEmpty else { return nil }
    guard !values.words("log-outputs").contains(path) else {
      throw ConfigurationError(
        "--audit-log needs a file of its own, but --log-outputs names it too")
    }
    let rotation = try LogRotation(json: values.text("log-rotation-config-json"))
    return AuditConfiguration(path: path, level: level, rotation: rotation)
  }
}
