/// The layout of a table of text: each column is as wide as its widest cell. Lines and colours are the caller's.
public struct TextColumns {
  public enum Alignment: Sendable { case left, centre, right }

  public let widths: [Int]

  /// - Parameter rows: of equally many cells.
  public init(_ rows: [[String]]) {
    widths = (rows.first ?? []).indices.map { column in
      rows.reduce(0) { max($0, TerminalText.width($1[column])) }
    }
  }

  /// The cells of a row, each at its column's width.
  public func align(_ row: [String], _ alignment: Alignment) -> [String] {
    row.indices.map { row[$0].padded(to: widths[$0], alignment) }
  }
}

extension String {
  /// Filled up with spaces to `width` columns.
  public func padded(to width: Int, _ alignment: TextColumns.Alignment = .left) -> String {
    let missing = Swift.max(0, width - TerminalText.width(self))
    let before =
      switch alignment {
      case .left: 0
      case .centre: missing / 2
      case .right: missing
      }
    return String(repeating: " ", count: before) + self
      + String(repeating: " ", count: missing - before)
  }
}
