// usage

import ApusBase
import ApusCommandKit
import ApusDiagnosis
import ApusUsage
import EtcdClient

enum UsageCommand {
  static let spec = CommandSpec(
    "usage", "[options] [prefix]", "Shows which prefixes or clients fill or load the cluster",
    details: """
      Lists the next level of prefixes, largest first, with their keys, live bytes and bytes of
      history. A level ends with a slash. Without a prefix, further rows show the leases of each
      user, and the overhead and the free space of the database.

      With --load, it lists the last minute's requests and watch events instead, summed over the
      members. Users see only the keys that they may read.
      """,
    group: .cluster,
    flags: [
      FlagSpec("load", .bool, "false", "Show the load of the last minute instead of sizes"),
      FlagSpec("by", .string, "prefix", "Group the load by prefix or by client"),
      FlagSpec("limit", .int64, "200", "Maximum number of rows, up to \(UsageRequest.rowsMax)"),
    ], needsWholeName: true, action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let request = try request(call)
    let session = try await call.connect()
    let query = UsageQuery(session: session, timeout: session.commandTimeout)
    let report =
      if request.view == .space { try await query.report(request) } else {
        try await load(request, query)
      }
    try session.show(report, as: table(report))
    if report.isEstimate, session.format != .json {
      session.console.printError("These figures are estimated from a sample of the requests.")
    }
  }

  private static func request(_ call: Invocation) throws(CommandFailure) -> UsageRequest {
    guard call.positionals.count <= 1 else {
      throw .badArguments("usage command accepts at most one prefix")
    }
    let limit = Int(call.flags.int64("limit"))
    guard (1...UsageRequest.rowsMax).contains(limit) else {
      throw .badArguments("--limit must be from 1 to \(UsageRequest.rowsMax)")
    }
    let view: UsageRequest.View
    switch (call.flags.string("by").lowercased(), call.flags.bool("load")) {
    case ("prefix", let isLoad): view = isLoad ? .load : .space
    case ("client", true): view = .clients
    case ("client", false): throw .badArguments("--by client needs --load")
    default: throw .badArguments("--by must be prefix or client")
    }
    return UsageRequest(view, prefix: RawText.bytes(call.positionals.first ?? ""), limit: limit)
  }

  private static func load(_ request: UsageRequest, _ query: UsageQuery)
    async throws(CommandFailure) -> UsageReport
  {
    let members = try await ClusterProbe(session: query.session, timeout: .seconds(2)).survey()
      .members
    let (report, missing) = await query.load(request, of: members)
    guard missing.count < members.count else {
      // One more request fails with the cause, such as a missing permission.
      _ = try await query.report(request)
      throw CommandFailure(
        CommandFailure.Code.error, "no member reports its load; apusctl doctor shows why")
    }
    for (member, error) in missing {
      let name = member.name.printable
      let reason = error.code == .unimplemented ? "it runs etcd" : error.message
      query.session.console.printError("The load of \(name) is not included: \(reason)")
    }
    return report
  }

  private static func table(_ report: UsageReport) -> Table {
    let fields = report.view.fields
    func cells(_ figures: UsageFigures) -> [String] {
      fields.map { name, path in
        name.split(separator: "_").contains("bytes")
          ? NumberText.size(Int64(figures[keyPath: path]))
          : NumberText.grouped(figures[keyPath: path])
      }
    }
    var rows = report.rows.map { [$0.shownName] + cells($0.figures) }
    var others = report.total
    for row in report.rows {
      for field in fields { others[keyPath: field.path] -= row.figures[keyPath: field.path] }
    }
    if others.weight > 0 { rows.append(["(all others)"] + cells(others)) }
    var rest = report.leases.map { ($0.text, $0.bytes) }
    if let remainder = report.remainder {
      rest += [("database overhead", remainder.overheadBytes), ("free space", remainder.freeBytes)]
    }
    for (name, bytes) in rest {
      var figures = UsageFigures()
      figures.liveBytes = bytes
      rows.append(["(\(name))"] + cells(figures))
    }
    return Table(
      header: [report.view == .clients ? "client" : "prefix"] + fields.map(\.name), rows: rows)
  }
}

extension UsageRow {
  /// The name as it is, or in quotes if it is empty or has a space or a byte that needs an escape.
  var shownName: String {
    let quoted = GoText.quote(name)
    let isPlain = quoted.utf8.count == name.count + 2 && !name.isEmpty && !name.contains(0x20)
    return isPlain ? String(decoding: name, as: UTF8.self) : quoted
  }
}

extension Session {
  func show(_ report: UsageReport, as table: Table) throws(CommandFailure) {
    switch format {
    case .json: console.print(report.json.compactText)
    case .table: console.print(table)
    case .simple:
      let plain = TextTable(table.header.map(Table.title), rows: table.rows, hasFigures: true)
      for line in plain.lines() { console.print(line) }
    case .fields, .protobuf: throw unsupported
    }
  }
}
