// Standard output, written by a thread of its own.

import ApusActors
import ApusBase
import Glibc
import Synchronization

/// Prints without ever making the caller wait: a terminal that was stopped with Ctrl-S, or a reader
/// that does not read, must not stop the supervisor.
///
/// Any thread.
final class SupervisorOutput: Sendable {
  private struct State {
    var text = ""
    var isDrainDue = false
    var droppedLines = 0
    /// A line that is rewritten in place, below everything else.
    var transient = ""
    var isTransientShown = false
    /// What stands above the lines; nil to let them run through.
    var view: ClusterView?
    var isViewDrawn = false
    /// Lines from before the view are still to be written.
    var isTextDue = false
    var isFrameStale = false
    /// The last lines, for below the view.
    var log: [String] = []
  }

  /// What may wait for the terminal.
  private static let pendingBytesMax = 4 << 20
  /// More than the tallest window has.
  private static let logLinesMax = 500
  /// Of the lines below the view, what stays on the terminal when the view goes.
  private static let keptLines = 10
  private static let frameInterval: Duration = .milliseconds(50)

  let isTerminal: Bool
  let palette: Palette
  private let writer: ThreadExecutor
  private let state = Mutex(State())
  /// The writer's alone.
  private let screen = Mutex(TerminalScreen())

  init() throws(SystemCallError) {
    isTerminal = isatty(STDOUT_FILENO) == 1
    palette = Palette(descriptor: STDOUT_FILENO)
    writer = try ThreadExecutor(name: "console")
  }

  func print(_ line: String = "") { print(lines: [line]) }

  /// Prints lines next to each other, or drops them all if too much waits already.
  func print(lines: [String]) {
    update { state in
      if state.view != nil {
        state.log += lines
        if state.log.count > 2 * Self.logLinesMax {
          state.log.removeFirst(state.log.count - Self.logLinesMax)
        }
      }
      if state.text.utf8.count > Self.pendingBytesMax {
        state.droppedLines += lines.count
        return
      }
      for line in lines { state.text += line + "\n" }
    }
  }

  /// Shows a line that the next call replaces; an empty one removes it. Terminals only.
  func showTransient(_ line: String) {
    if isTerminal { update { $0.transient = line } }
  }

  /// Keeps a view above the last lines, in place of the one before; nil gives the terminal back. While the
  /// process is in the background, lines run through.
  func show(_ view: ClusterView?) {
    update { state in
      if state.view == nil { state.isTextDue = true }
      state.view = view
      guard view == nil, state.isViewDrawn else { return }
      state.isViewDrawn = false
      state.text = state.log.suffix(Self.keptLines).map { $0 + "\n" }.joined()
    }
  }

  /// Draws anew: the window has another size.
  func redraw() { update { $0.isFrameStale = true } }

  /// Stops the process as Ctrl-Z does, with the terminal as it was; returns at once.
  func suspend() {
    writer.execute {
      self.screen.withLock { $0.close() }
      // To this thread, which so does nothing more before the process goes on.
      raise(SIGSTOP)
      self.redraw()
    }
  }

  /// Writes what waits and ends the thread. Not on the console's own thread.
  func finish() { writer.stop() }

  private func update(_ change: (inout State) -> Void) {
    let mustSchedule = state.withLock { state in
      change(&state)
      defer { state.isDrainDue = true }
      return !state.isDrainDue
    }
    if mustSchedule { writer.execute { self.drain() } }
  }

  private func drain() {
    screen.withLock { screen in
      // Changes that come together make one frame.
      if screen.isOpen { blockThread(for: Self.frameInterval) }
      let isShown = state.withLock { $0.view != nil } && TerminalScreen.isOurs
      if !isShown || state.withLock(\.isTextDue) { writeLines(&screen) }
      if isShown { drawFrame(&screen) }
    }
  }

  private func drawFrame(_ screen: inout TerminalScreen) {
    let frame = state.withLock { state -> (view: ClusterView, log: [String], isStale: Bool)? in
      // Closed a moment ago: what came with that is still to be written.
      guard let view = state.view else { return nil }
      defer {
        (state.text, state.droppedLines) = ("", 0)
        (state.isDrainDue, state.isFrameStale, state.isViewDrawn) = (false, false, true)
      }
      return (view, state.log, state.isFrameStale)
    }
    guard let frame else { return writeLines(&screen) }
    screen.open()
    if frame.isStale { screen.forget() }
    screen.draw { rows, columns in
      frame.view.lines(rows: rows, columns: columns, log: frame.log, palette: palette)
    }
  }

  private func writeLines(_ screen: inout TerminalScreen) {
    screen.close()
    let text = state.withLock { state in
      var text = state.isTransientShown ? "\r\u{1b}[K" : ""
      text += state.text
      if state.droppedLines > 0 {
        text += "(\(state.droppedLines) lines were not shown; they are in the log files)\n"
      }
      text += state.transient
      state.isTransientShown = !state.transient.isEmpty
      state.text = ""
      state.droppedLines = 0
      (state.isDrainDue, state.isViewDrawn, state.isTextDue) = (false, false, false)
      return text
    }
    Files.writeAll(STDOUT_FILENO, text)
  }
}

/// Prints to standard error at once. The text may quote a file or a member.
func printError(_ text: String, _ style: Palette.Style? = nil, prefix: String = "") {
  let text = TerminalSafety.escaped(text)
  let painted = style.map { Palette(descriptor: STDERR_FILENO).paint(text, $0) } ?? text
  Files.writeAll(STDERR_FILENO, prefix + painted + "\n")
}
