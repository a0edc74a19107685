public import ApusBase

/// What is wrong with a cluster, judged by its figures alone: no clock, no network.
public struct Checkup: Sendable {
  public let outcomes: [Outcome]

  public init(_ figures: ClusterFigures) {
    outcomes = [
      Self.members, Self.cluster, Self.leader, Self.alarms, Self.integrity, Self.backup,
      Self.versions, Self.reserve, Self.disk, Self.network, Self.load, Self.requests, Self.lag,
      Self.jobs, Self.clocks,
      Self.certificates, Self.space, Self.history, Self.values, Self.writes, Self.watches,
      Self.clients, Self.wayBack, Self.keptFiles, Self.membership, Self.production,
    ].map { $0(figures) }
  }

  public var findings: [Finding] { outcomes.flatMap(\.findings) }
  public var isHealthy: Bool { findings.isEmpty }

  /// For scripts.
  public var json: JSONValue {
    .object([
      .init("healthy", .bool(isHealthy)), .init("checks", .array(outcomes.map(\.json))),
    ])
  }

  /// `1,200` for a metric's value.
  static func whole(_ value: Double) -> String { NumberText.grouped(Int(saturating: value)) }

  /// `1 value`, `1,200 values`.
  static func counted(_ value: Double, _ noun: String) -> String {
    "\(whole(value)) \(noun)\(value == 1 ? "" : "s")"
  }
}

/// What one check has found.
public struct Outcome: Equatable, Sendable {
  public enum State: String, Sendable { case ok, warning, critical, unseen }

  /// One word: `disk`.
  public let check: String
  /// What was looked at, with its figure; empty if nothing could be.
  public var seen = ""
  /// The items of a list that ``seen`` introduces.
  public var details: [String] = []
  public var findings: [Finding] = []
  /// What could not be looked at, and why.
  public var unseen: [String] = []

  init(_ check: String, seen: String = "") {
    self.check = check
    self.seen = seen
  }

  public var state: State {
    if findings.contains(where: { $0.isCritical }) { return .critical }
    if !findings.isEmpty { return .warning }
    return seen.isEmpty ? .unseen : .ok
  }

  mutating func warn(_ text: String, _ advice: String, isCritical: Bool = false) {
    findings.append(Finding(text: text, advice: advice, isCritical: isCritical))
  }

  var json: JSONValue {
    .object([
      .init("check", .string(check)), .init("state", .string(state.rawValue)),
      .init("seen", .string(seen)), .init("details", .strings(details)),
      .init("findings", .array(findings.map(\.json))),
      .init("unseen", .array(unseen.map { .string($0) })),
    ])
  }
}

/// Something that is wrong.
public struct Finding: Equatable, Sendable {
  /// With its figure.
  public let text: String
  /// What to do.
  public let advice: String
  /// The cluster does not serve, or is about to stop.
  public let isCritical: Bool

  var json: JSONValue {
    .object([
      .init("severity", .string(isCritical ? "critical" : "warning")),
      .init("finding", .string(text)), .init("advice", .string(advice)),
    ])
  }
}
