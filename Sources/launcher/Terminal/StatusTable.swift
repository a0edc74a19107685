// The state of a cluster, for people and for programs.

import ApusBase

/// What a member is to the others, as far as it says.
enum MemberRole: String, Sendable {
  case leader, follower, learner
  /// It answers, but knows no leader.
  case leaderless = "no leader"
  case unknown = "-"
}

/// One member as `status` shows it.
struct MemberReport: Equatable, Sendable {
  let name: String
  /// Nil if no process runs.
  let pid: Int32?
  /// `running`, `paused`, `exited (1)`, ...
  let state: String
  let role: MemberRole
  let uptimeSeconds: Int?
  /// Starts since the launcher began, without the first.
  let restarts: Int
  let clientURL: String
  let peerURL: String
  let dataPath: String
  /// Nil if the member has not said.
  var term: Int?
  /// Whether a client is connected, or was a moment ago; nil without `network: relayed`.
  var hasClients: Bool?
}

/// The whole cluster as `status` shows it.
struct ClusterReport: Equatable, Sendable {
  let launcherPID: Int32
  let members: [MemberReport]
  /// The network faults in force; nil without `network: relayed`.
  let faults: [String]?
  /// See ``ProbedFigures/leaseSeconds``.
  var leaseSeconds = 0

  /// The table that `start` prints.
  func startLines(_ palette: Palette, width: Int? = nil) -> [String] {
    lines(["NAME", "PID", "CLIENT URL", "PEER URL", "ROLE", "DATA"], palette, width) {
      index, member in
      [
        .init(member.name, member: index),
        .init(member.pid.map { String($0) } ?? "-"),
        .init(member.clientURL), .init(member.peerURL),
        member.pid == nil ? .init(member.state, .boldRed) : Self.cell(member.role),
        .init(member.dataPath),
      ]
    }
  }

  /// The table that `status` prints.
  func statusLines(_ palette: Palette, width: Int? = nil) -> [String] {
    let titles = [
      "NAME", "STATE", "ROLE", "TERM", "PID", "UPTIME", "RESTARTS", "CLIENT URL", "PEER URL",
    ]
    return lines(titles, palette, width) { index, member in
      [
        .init(member.name, member: index),
        Self.cell(state: member.state),
        Self.cell(member.role),
        .init(member.term.map { String($0) } ?? "-"),
        .init(member.pid.map { String($0) } ?? "-"),
        .init(member.uptimeSeconds.map { Clock.uptime(seconds: $0) } ?? "-"),
        .init(String(member.restarts)),
        .init(member.clientURL), .init(member.peerURL),
      ]
    } + (faults ?? []).map { palette.paint("Network: " + $0, .yellow) }
  }

  /// The columns that a narrow terminal loses, in this order.
  private static let optionalColumns = ["PEER URL", "RESTARTS", "DATA"]

  /// - Parameter width: of the terminal; nil keeps all columns.
  private func lines(
    _ titles: [String], _ palette: Palette, _ width: Int?,
    row: (Int, MemberReport) -> [TextTable.Cell]
  ) -> [String] {
    let rows = members.indices.map { row($0, members[$0]) }
    var shown = Array(titles.indices)
    func draw(_ palette: Palette) -> [String] {
      var table = TextTable(shown.map { titles[$0] })
      for cells in rows { table.append(shown.map { cells[$0] }) }
      return table.lines(palette)
    }
    for title in Self.optionalColumns
    where draw(Palette(isEnabled: false)).contains(where: { $0.count > width ?? .max }) {
      shown.removeAll { titles[$0] == title }
    }
    return draw(palette)
  }

  static func cell(state: String) -> TextTable.Cell { .init(state, style(ofState: state)) }

  static func cell(_ role: MemberRole) -> TextTable.Cell {
    switch role {
    case .leader: .init(role.rawValue, .bold)
    case .leaderless: .init(role.rawValue, .boldYellow)
    default: .init(role.rawValue)
    }
  }

  private static func style(ofState state: String) -> Palette.Style? {
    switch state {
    case "running": .green
    case "stopped": .dim
    case "paused", "starting", "stopping": .yellow
    default: .red
    }
  }

  // MARK: JSON

  var json: JSONValue {
    let list = members.map { member in
      JSONValue.object([
        .init("name", .string(member.name)),
        .init("state", .string(member.state)),
        .init("role", .string(member.role == .unknown ? "unknown" : member.role.rawValue)),
        .init("pid", member.pid.map { .int($0) } ?? .null),
        .init("uptime-seconds", member.uptimeSeconds.map { .int($0) } ?? .null),
        .init("restarts", .int(member.restarts)),
        .init("client-url", .string(member.clientURL)),
        .init("peer-url", .string(member.peerURL)),
        .init("data-dir", .string(member.dataPath)),
        .init("term", member.term.map { .int($0) } ?? .null),
      ]).appending(["has-clients": member.hasClients.map(JSONValue.bool)])
    }
    var fields: [JSONValue.Member] = [
      .init("launcher-pid", .int(launcherPID)), .init("members", .array(list)),
    ]
    if let faults { fields.append(.init("network-faults", .array(faults.map { .string($0) }))) }
    if leaseSeconds > 0 { fields.append(.init("lease-seconds", .int(leaseSeconds))) }
    return .object(fields)
  }

  init(launcherPID: Int32, members: [MemberReport], faults: [String]? = nil) {
    self.faults = faults
    self.launcherPID = launcherPID
    self.members = members
  }

  init?(json: JSONValue) {
    guard let launcher = json["launcher-pid"]?.integer(as: Int32.self),
      let list = json["members"]?.elements
    else { return nil }
    launcherPID = launcher
    faults = json["network-faults"]?.elements?.compactMap(\.text)
    leaseSeconds = json["lease-seconds"]?.integer() ?? 0
    members = list.compactMap { element in
      guard let name = element["name"]?.text, let state = element["state"]?.text else {
        return nil
      }
      return MemberReport(
        name: name, pid: element["pid"]?.integer(), state: state,
        role: element["role"]?.text.flatMap(MemberRole.init) ?? .unknown,
        uptimeSeconds: element["uptime-seconds"]?.integer(),
        restarts: element["restarts"]?.integer() ?? 0,
        clientURL: element["client-url"]?.text ?? "", peerURL: element["peer-url"]?.text ?? "",
        dataPath: element["data-dir"]?.text ?? "", term: element["term"]?.integer(),
        hasClients: element["has-clients"]?.flag)
    }
  }
}
