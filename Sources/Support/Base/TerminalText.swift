/// How wide text is on a terminal.
public enum TerminalText {
  /// Combining marks take no column, and East Asian scripts and emoji take two (UAX #11).
  /// wcwidth(3) would need a UTF-8 locale, which containers lack.
  private static func width(_ scalar: Unicode.Scalar) -> Int {
    switch scalar.value {
    case 0..<0x300: 1
    case _ where [.nonspacingMark, .format].contains(scalar.properties.generalCategory): 0
    case 0x1100...0x115f, 0x2e80...0xa4cf, 0xac00...0xd7a3, 0xf900...0xfaff, 0xfe30...0xfe6f,
      0xff00...0xff60, 0xffe0...0xffe6, 0x20000...0x3fffd:
      2
    default: scalar.properties.isEmojiPresentation ? 2 : 1
    }
  }

  public static func width(_ text: String) -> Int {
    text.unicodeScalars.reduce(0) { $0 + width($1) }
  }

  /// The beginning of a line that fits into `columns`, with an ellipsis if something is missing. Colours in
  /// it take no room, and end with the line.
  public static func cut(_ line: String, to columns: Int) -> String {
    var whole = ""
    var isColour = false
    var hasColours = false
    var used = 0
    // What fits if an ellipsis has to follow.
    var short = ""
    for scalar in line.unicodeScalars {
      if scalar == "\u{1b}" { (isColour, hasColours) = (true, true) }
      if !isColour { used += width(scalar) }
      if used > columns { return columns > 0 ? short + "…" + (hasColours ? "\u{1b}[0m" : "") : "" }
      whole.unicodeScalars.append(scalar)
      if used < columns { short = whole }
      if isColour && scalar == "m" { isColour = false }
    }
    return whole
  }
}
