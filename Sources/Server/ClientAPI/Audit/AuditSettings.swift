public import ApusConfiguration
public import ApusObservability

/// The open audit log, and which calls belong in it.
public final class AuditSettings: Sendable {
  let file: AuditLog
  let memberName: String
  private let level: AuditLevel

  public init(
    _ configuration: AuditConfiguration, memberName: String, metrics: MemberMetrics, log: EtcdLogger
  ) throws {
    file = try AuditLog(
      path: configuration.path, rotation: configuration.rotation, lostLines: metrics.lostAuditLines,
      sink: log.sink)
    self.memberName = memberName
    level = configuration.level
  }

  func includes(_ needed: AuditLevel) -> Bool {
    needed == .admin || needed == level || level == .all
  }
}
