// How far long work has come, for people.

import ApusBase
import Glibc

/// A line on the terminal that shows progress, and is gone when the work is done.
///
/// It appears when the work has taken a second, and only if standard error is a terminal. Belongs to the
/// thread that does the work.
public final class ProgressBar {
  private static let cells = 30
  private static let patience = Duration.seconds(1)
  private static let interval = Duration.milliseconds(100)

  private let title: String
  private let total: Int
  private let start = ContinuousClock.now
  private var due: ContinuousClock.Instant
  private var done = 0
  private var isShown = false
  private let write: ((String) -> Void)?

  /// - Parameters:
  ///   - total: how much there is to do, in any unit; at most so much is shown as done.
  ///   - write: where the line goes; nil if nobody looks.
  public init(_ title: String, total: Int, write: ((String) -> Void)? = ProgressBar.terminal) {
    self.title = title.printable
    self.total = max(total, 1)
    self.write = write
    due = start + Self.patience
  }

  /// For work that prints as it goes. On a terminal, that output shows the progress instead.
  public convenience init(_ title: String, total: Int, besideOutputOf console: Console?) {
    self.init(title, total: total, write: console?.terminalWidth() == nil ? Self.terminal : nil)
  }

  /// Standard error, if it is a terminal.
  public static var terminal: ((String) -> Void)? {
    isatty(STDERR_FILENO) == 1 ? { Console.standard.writeErrorVerbatim(Array($0.utf8)) } : nil
  }

  /// Counts work that was done.
  public func advance(_ amount: Int) {
    done = min(done + amount, total)
    guard let write else { return }
    let now = ContinuousClock.now
    guard now >= due else { return }
    due = now + Self.interval
    isShown = true
    write("\r" + line(after: now - start) + "\u{1B}[K")
  }

  /// Takes the line away.
  public func clear() {
    if isShown { write?("\r\u{1B}[K") }
    isShown = false
  }

  /// `title [#####     ]  50%, 12 s left`.
  func line(after elapsed: Duration) -> String {
    let filled = done * Self.cells / total
    let bar =
      String(repeating: "#", count: filled) + String(repeating: " ", count: Self.cells - filled)
    let percent = done * 100 / total
    let seconds = Double(elapsed.components.seconds) * Double(total - done) / Double(max(done, 1))
    return "\(title) [\(bar)] \(percent)%, \(Int(saturating: min(seconds, 1e6))) s left"
  }
}
