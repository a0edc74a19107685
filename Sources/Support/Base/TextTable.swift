/// A table for people: a header, rows, two spaces between columns, no lines.
public struct TextTable {
  public struct Cell {
    public let text: String
    let style: Palette.Style?
    /// Takes precedence over `style`: the colour of this member's name.
    let member: Int?

    public init(_ text: String, _ style: Palette.Style? = nil, member: Int? = nil) {
      self.text = text
      self.style = style
      self.member = member
    }
  }

  private let header: [String]
  private var rows: [[Cell]]
  private let hasFigures: Bool

  /// - Parameter hasFigures: aligns all columns but the first to the right.
  public init(_ header: [String], rows: [[String]] = [], hasFigures: Bool = false) {
    self.header = header
    self.rows = rows.map { $0.map { Cell($0) } }
    self.hasFigures = hasFigures
  }

  /// - Parameter row: one cell per column.
  public mutating func append(_ row: [Cell]) {
    precondition(row.count == header.count, "a row has a cell for each column")
    rows.append(row)
  }

  /// Left-aligned lines have no spaces at their ends.
  public func lines(_ palette: Palette = Palette(isEnabled: false)) -> [String] {
    let widths = TextColumns([header] + rows.map { $0.map(\.text) }).widths
    let titles = header.map { Cell($0, .dim) }
    return ([titles] + rows).map { line($0, widths, palette) }
  }

  private func line(_ row: [Cell], _ widths: [Int], _ palette: Palette) -> String {
    let filled = row.lastIndex { hasFigures || !$0.text.isEmpty } ?? -1
    return row.indices.prefix(filled + 1).map { column in
      let cell = row[column]
      let isFigure = hasFigures && column > 0
      let width = column == filled && !isFigure ? 0 : widths[column]
      let text = cell.text.padded(to: width, isFigure ? .right : .left)
      if let member = cell.member { return palette.name(text, of: member) }
      return cell.style.map { palette.paint(text, $0) } ?? text
    }.joined(separator: "  ")
  }
}
