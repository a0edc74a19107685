// The table of `top`.

import ApusBase
import ApusCommandKit
import ApusDiagnosis

/// One row for each member, with its state and its request rates.
struct TopTable {
  private static let header = [
    "name", "endpoint", "role", "lag", "puts/s", "reads/s", "db size", "in use", "alarms",
  ]
  /// The columns that a narrow terminal loses, in this order.
  private static let optionalColumns = ["endpoint", "in use", "reads/s", "puts/s", "db size"]
  /// Names are shortened to this width before a column other than the endpoint is dropped.
  private static let nameWidthMin = 12

  let figures: ClusterFigures
  /// The first client URL of each member that has started.
  let urls: [UInt64: String]

  /// - Parameter width: of the terminal; nil keeps all columns.
  func table(width: Int?) -> Table {
    var table = Table(header: Self.header, rows: figures.members.map(row)).printable
    guard let width else { return table }
    for column in Self.optionalColumns where table.width > width {
      table.removeColumn(column)
      let shortened = Self.shorteningNames(table, by: table.width - width)
      if shortened.width <= width { return shortened }
    }
    return Self.shorteningNames(table, by: table.width - width)
  }

  /// Cuts out the middle, because generated names differ at either end.
  private static func shorteningNames(_ table: Table, by excess: Int) -> Table {
    let longest = table.rows.map { $0[0].count }.max() ?? 0
    let width = max(nameWidthMin, longest - excess)
    var table = table
    for index in table.rows.indices where table.rows[index][0].count > width {
      let name = table.rows[index][0]
      let head = (width - 1) / 2
      table.rows[index][0] = "\(name.prefix(head))…\(name.suffix(width - 1 - head))"
    }
    return table
  }

  private func row(_ member: MemberFigures) -> [String] {
    let status = member.answer
    return [
      member.name, urls[member.id] ?? "", role(of: member),
      lag(of: member),
      rate("put", of: member), rate("range", of: member),
      status.map { NumberText.size($0.size) } ?? "-",
      status.map { NumberText.size($0.sizeInUse) } ?? "-",
      (figures.alarms ?? []).filter { $0.member == member.id }.map(\.name).joined(separator: " "),
    ]
  }

  /// Without any leader, no member knows what has been committed.
  private func lag(of member: MemberFigures) -> String {
    let hasLeader = figures.members.contains { $0.answer?.leader ?? 0 != 0 }
    guard hasLeader, let entries = figures.lag(of: member) else { return "-" }
    return String(entries)
  }

  private func role(of member: MemberFigures) -> String {
    guard let status = member.answer else {
      if urls[member.id] == nil { return figures.isRunning(member) ? "joining" : "not started" }
      if figures.isRunning(member) { return "unreachable" }
      return member.metricsOnly == nil ? "down" : "not serving"
    }
    if status.leader == 0 { return "no leader" }
    return status.leader == member.id ? "leader" : member.isLearner ? "learner" : "follower"
  }

  private func rate(_ operation: String, of member: MemberFigures) -> String {
    let count =
      member.growth("etcd_mvcc_\(operation)_total")
      ?? member.growth("etcd_debugging_mvcc_\(operation)_total")
    guard let count, figures.window > 0 else { return "-" }
    return NumberText.fixed(count / figures.window, decimals: 0)
  }
}
