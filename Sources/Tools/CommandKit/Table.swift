// Rows of cells, and their box.

public import ApusBase

/// A header and rows of as many cells.
public struct Table: Sendable, Equatable {
  public var header: [String]
  public var rows: [[String]]

  public init(header: [String], rows: [[String]]) {
    self.header = header
    self.rows = rows
  }

  /// The same table with printable cells.
  public var printable: Table { Table(header: header, rows: rows.map { $0.map(\.printable) }) }

  /// The characters in each line of ``drawn(with:)``.
  public var width: Int { TextColumns([header] + rows).widths.reduce(1) { $0 + $1 + 3 } }

  public mutating func removeColumn(_ title: String) {
    guard let column = header.firstIndex(of: title) else { return }
    header.remove(at: column)
    for index in rows.indices { rows[index].remove(at: column) }
  }

  /// The header centred in capitals, the cells right-aligned, drawn with box characters.
  public func drawn(with palette: Palette = Palette(isEnabled: false)) -> [UInt8] {
    let titles = header.map(Self.title)
    let cells = rows.map { $0.map(Self.trimmed) }
    let columns = TextColumns([titles] + cells)
    func rule(_ left: String, _ middle: String, _ right: String) -> String {
      left + columns.widths.map { String(repeating: "─", count: $0 + 2) }.joined(separator: middle)
        + right
    }
    func line(_ texts: [String]) -> String {
      "│" + texts.map { " \($0) " }.joined(separator: "│") + "│"
    }
    var text = TextBuffer()
    text.line(rule("┌", "┬", "┐"))
    let heads = columns.align(titles, .centre)
    text.line(line(heads.map { palette.paint($0, .bold) }))
    text.line(rule("├", "┼", "┤"))
    for row in cells {
      text.line(line(columns.align(row, .right)))
    }
    text.line(rule("└", "┴", "┘"))
    return text.bytes
  }

  public static func title(_ text: String) -> String {
    String(text.uppercased().map { $0 == "_" ? " " : $0 })
  }

  private static func trimmed(_ text: String) -> String {
    var text = text
    while text.last == " " { text.removeLast() }
    return text
  }
}
