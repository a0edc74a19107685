// Colours for people at a terminal.

import Glibc

/// What a text is to its reader.
public enum Emphasis: String, Sendable {
  case heading = "1"
  case good = "32"
  case bad = "1;31"

  /// The text between the codes of ECMA-48 that switch its look on and off.
  public func mark(_ text: String) -> String { "\u{1B}[\(rawValue)m\(text)\u{1B}[0m" }
}

enum Terminal {
  /// Nil if the descriptor is not a terminal. One that reports no size is taken to be unlimited.
  static func width(_ descriptor: Int32) -> Int? {
    var size = winsize()
    guard ioctl(descriptor, UInt(TIOCGWINSZ), &size) == 0 else { return nil }
    return size.ws_col > 0 ? Int(size.ws_col) : .max
  }

  /// Whether what is written there may have colours: not in a pipe or a file, and not if the reader wants
  /// none (https://no-color.org) or has a terminal without them.
  static func hasColours(_ descriptor: Int32, environment: [String: String]) -> Bool {
    isatty(descriptor) == 1 && environment["NO_COLOR", default: ""].isEmpty
      && environment["TERM"] != "dumb"
  }
}
