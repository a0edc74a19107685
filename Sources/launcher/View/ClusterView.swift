// What `start --view table` shows.

import ApusBase

/// One member as the view shows it.
struct MemberRow: Equatable, Sendable {
  let report: MemberReport
  /// Nil if it has not said.
  let role: MemberRole?
  let term: UInt64?
  /// Revisions that it has applied in the last second.
  let writesPerSecond: Double?
  /// Log entries that others have and it has not applied.
  let behind: UInt64?
}

/// The members and the writes of the last minute, and below them the last log lines: cut to any window.
struct ClusterView: Equatable, Sendable {
  let title: String
  let rows: [MemberRow]
  /// The whole cluster's, a value each tick, oldest first.
  let writes: [Double]
  let hint: String
  /// What clients need in order to connect, if anything.
  var advice: String?

  /// One column, and the width below which it is left out.
  private struct Column: Sendable {
    let title: String
    let columnsMin: Int
    let cell: @Sendable (Int, MemberRow) -> TextTable.Cell
  }

  private static let columns: [Column] = [
    Column(title: "NAME", columnsMin: 0) { .init($1.report.name, member: $0) },
    Column(title: "STATE", columnsMin: 0) { ClusterReport.cell(state: $1.report.state) },
    Column(title: "ROLE", columnsMin: 0) { ClusterReport.cell($1.role ?? .unknown) },
    Column(title: "TERM", columnsMin: 0) { .init($1.term.map { String($0) } ?? "-") },
    Column(title: "WRITES/S", columnsMin: 46) { .init(rate($1.writesPerSecond)) },
    Column(title: "BEHIND", columnsMin: 56) { .init($1.behind.map { String($0) } ?? "-") },
    Column(title: "UPTIME", columnsMin: 64) {
      .init($1.report.uptimeSeconds.map { Clock.uptime(seconds: $0) } ?? "-")
    },
    Column(title: "RESTARTS", columnsMin: 74) { .init(String($1.report.restarts)) },
    Column(title: "PID", columnsMin: 84) { .init($1.report.pid.map { String($0) } ?? "-") },
    Column(title: "CLIENT URL", columnsMin: 110) { .init($1.report.clientURL) },
  ]

  private static func rate(_ value: Double?) -> String {
    value.map { NumberText.grouped(Int(saturating: $0.rounded())) } ?? "-"
  }

  /// The lines of a whole window.
  ///
  /// What matters most stays longest: the members, then the log, then the rest.
  func lines(
    rows height: Int, columns width: Int, log: [String], palette: Palette
  ) -> [String] {
    let table = table(width, palette)
    guard height > table.count else { return Array(table.prefix(height)) }
    var room = height - table.count
    var head: [String] = []
    if room >= 4 {
      head = [palette.paint(title, .bold), writesLine(width, palette)]
      room -= 2
    }
    let foot =
      (room >= 3 ? advice.map { [$0] } ?? [] : []) + (room >= 6 ? [palette.paint(hint, .dim)] : [])
    room -= foot.count
    let shown = room > 1 ? log.suffix(room - 1) : []
    let filler = [String](repeating: "", count: room - shown.count - 1)
    let lines = head + table + [""] + shown + filler + foot
    return lines.map { TerminalText.cut($0, to: width) }
  }

  private func table(_ width: Int, _ palette: Palette) -> [String] {
    let columns = Self.columns.filter { $0.columnsMin <= width }
    var table = TextTable(columns.map(\.title))
    for (index, row) in rows.enumerated() { table.append(columns.map { $0.cell(index, row) }) }
    return table.lines(palette).map { TerminalText.cut($0, to: width) }
  }

  /// `writes 1,240/s ▁▃▇▇▂▇`
  private func writesLine(_ width: Int, _ palette: Palette) -> String {
    let text = "writes \(Self.rate(writes.last))/s ".padded(to: 16)
    let room = max(0, width - text.count)
    return text + palette.paint(Sparkline.text(writes.suffix(room)), .green)
  }
}

/// Numbers as bars in one line of text.
enum Sparkline {
  private static let bars = Array("▁▂▃▄▅▆▇█")

  /// Nothing is blank, so that a gap is seen; the largest value fills the line.
  static func text(_ values: some Collection<Double>) -> String {
    let top = max(values.max() ?? 0, 1)
    return String(
      values.map { value in
        value <= 0
          ? " " : bars[min(bars.count - 1, Int(saturating: value / top * Double(bars.count)))]
      })
  }
}
