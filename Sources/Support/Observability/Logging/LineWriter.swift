import ApusActors
import ApusBase
import Glibc
import Synchronization

/// A finished line, with its line end.
public struct LogLine: Sendable {
  let bytes: [UInt8]
  let level: LogLevel
  let time: LogTime
}

/// Takes lines to one output, on a thread of its own: `write` to a full pipe (pipe(7)), to a journal that stands
/// still or to a disk that hangs blocks, and must block nobody who logs.
///
/// What waits is bounded. What finds no room, or is refused by the output, is dropped and counted; the count follows
/// the next lines that get through.
final class LineWriter: Sendable {
  /// Of lines that wait. Those that the thread has taken come on top, as much again at most.
  static let waitingBytesMax = 1 << 20

  private struct State {
    var waiting: [LogLine] = []
    var bytes = 0
    var dropped = 0
    /// The thread writes, or has been told to.
    var isBusy = false
  }

  private let output: LogOutput
  private let bytesMax: Int
  private let lostLines: Counter?
  private let lossNotice: @Sendable (Int) -> LogLine
  private let state = Mutex(State())
  /// Never joined: it may be stuck for good.
  private let thread: ThreadExecutor

  /// - Parameter lossNotice: says how many lines are missing.
  init(
    _ output: LogOutput, bytesMax: Int = LineWriter.waitingBytesMax, lostLines: Counter? = nil,
    lossNotice: @escaping @Sendable (Int) -> LogLine
  ) throws(LogSinkError) {
    self.output = output
    self.bytesMax = bytesMax
    self.lostLines = lostLines
    self.lossNotice = lossNotice
    do {
      thread = try ThreadExecutor(name: "apus-lines")
    } catch {
      throw LogSinkError(description: "couldn't open sink: \(error)")
    }
  }

  /// Any thread; never blocks.
  func append(_ line: LogLine) {
    let mustStart = state.withLock { state in
      guard state.bytes + line.bytes.count <= bytesMax else {
        state.dropped += 1
        lostLines?.increment()
        return false
      }
      state.waiting.append(line)
      state.bytes += line.bytes.count
      defer { state.isBusy = true }
      return !state.isBusy
    }
    if mustStart { thread.execute { self.write() } }
  }

  private func write() {
    while let (lines, dropped) = take() {
      if case .file(let file) = output { file.followPath() }
      let refused = lines.count { !output.write($0) }
      lostLines?.increment(by: UInt64(refused))
      var lost = dropped + refused
      if lost > 0, refused < lines.count, output.write(lossNotice(lost)) { lost = 0 }
      if lost > 0 { state.withLock { $0.dropped += lost } }
    }
  }

  private func take() -> (lines: [LogLine], dropped: Int)? {
    state.withLock { state in
      guard !state.waiting.isEmpty else {
        state.isBusy = false
        return nil
      }
      defer { state = State(isBusy: true) }
      return (state.waiting, state.dropped)
    }
  }

  /// Waits until everything is written, or the time is over.
  func flush(within time: Duration) {
    let end = Instant.now + time
    while state.withLock({ $0.isBusy }), Instant.now < end { blockThread(for: .microseconds(500)) }
  }
}
