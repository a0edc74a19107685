// Standard input, output and error of the process.

public import ApusBase
import Glibc

/// What was read up to a line end, which is not part of it, or to the end of the input.
public struct InputLine: Sendable {
  public var bytes: [UInt8]
  /// False at the end of the input, whatever came before it.
  public var hasEnd: Bool

  public init(_ bytes: [UInt8] = [], hasEnd: Bool) {
    self.bytes = bytes
    self.hasEnd = hasEnd
  }
}

/// Where a command reads and writes. Bytes are written at once and in order.
///
/// Output often has other users' text, so control characters are escaped on a terminal. Pipes and
/// files get every byte, because scripts expect those of etcdctl.
public struct Console: Sendable {
  /// These two escape nothing. They are for the program's own terminal commands.
  public let writeVerbatim: @Sendable ([UInt8]) -> Void
  public let writeErrorVerbatim: @Sendable ([UInt8]) -> Void
  public var isOutputTerminal = false
  public var isErrorTerminal = false
  public var readLine: @Sendable () -> InputLine
  /// All that is left of the input.
  public var readAll: @Sendable () -> [UInt8]
  /// Whether a terminal shows what is typed.
  public var hidesInput: @Sendable (Bool) -> Void
  public var outputPalette = Palette(isEnabled: false)
  public var errorPalette = Palette(isEnabled: false)
  /// The current width of the terminal; nil if the output is not a terminal.
  public var terminalWidth: @Sendable () -> Int? = { nil }

  public init(
    write: @escaping @Sendable ([UInt8]) -> Void,
    writeError: @escaping @Sendable ([UInt8]) -> Void,
    readLine: @escaping @Sendable () -> InputLine, readAll: @escaping @Sendable () -> [UInt8],
    hidesInput: @escaping @Sendable (Bool) -> Void = { _ in }
  ) {
    writeVerbatim = write
    writeErrorVerbatim = writeError
    self.readLine = readLine
    self.readAll = readAll
    self.hidesInput = hidesInput
  }

  public func write(_ bytes: [UInt8]) {
    writeVerbatim(isOutputTerminal ? TerminalSafety.escaped(bytes) : bytes)
  }

  public func writeError(_ bytes: [UInt8]) {
    writeErrorVerbatim(isErrorTerminal ? TerminalSafety.escaped(bytes) : bytes)
  }

  public func print(_ text: String, _ style: Palette.Style? = nil) {
    writeVerbatim(Self.line(text, style, outputPalette, isTerminal: isOutputTerminal))
  }

  public func printError(_ text: String, _ style: Palette.Style? = nil) {
    writeErrorVerbatim(Self.line(text, style, errorPalette, isTerminal: isErrorTerminal))
  }

  /// `Error: REASON`
  public func printFailure(_ reason: String) {
    writeErrorVerbatim(
      errorPalette.paint("Error:", .boldRed).utf8
        + Self.line(" " + reason, nil, errorPalette, isTerminal: isErrorTerminal))
  }

  public func print(_ table: Table) {
    writeVerbatim((isOutputTerminal ? table.printable : table).drawn(with: outputPalette))
  }

  private static func line(
    _ text: String, _ style: Palette.Style?, _ palette: Palette, isTerminal: Bool
  ) -> [UInt8] {
    let text = isTerminal ? TerminalSafety.escaped(text) : text
    return [UInt8](line: style.map { palette.paint(text, $0) } ?? text)
  }

  public static let standard = {
    var console = Console(
      write: { writeAll($0, to: STDOUT_FILENO) },
      writeError: { writeAll($0, to: STDERR_FILENO) },
      readLine: { readStandardLine() },
      readAll: { readStandardInput() }, hidesInput: { hideStandardInput($0) })
    console.isOutputTerminal = isatty(STDOUT_FILENO) == 1
    console.isErrorTerminal = isatty(STDERR_FILENO) == 1
    console.outputPalette = Palette(descriptor: STDOUT_FILENO)
    console.errorPalette = Palette(descriptor: STDERR_FILENO)
    console.terminalWidth = { standardWidth }
    return console
  }()

  /// Nil if the output is not a terminal. One that reports no size is taken to be unlimited.
  private static var standardWidth: Int? {
    var size = winsize()
    guard ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0 else { return nil }
    return size.ws_col > 0 ? Int(size.ws_col) : .max
  }

  private static func hideStandardInput(_ isHidden: Bool) {
    var settings = termios()
    guard tcgetattr(STDIN_FILENO, &settings) == 0 else { return }
    if isHidden {
      settings.c_lflag &= ~tcflag_t(ECHO)
    } else {
      settings.c_lflag |= tcflag_t(ECHO)
    }
    tcsetattr(STDIN_FILENO, TCSANOW, &settings)
  }

  private static func writeAll(_ bytes: [UInt8], to descriptor: Int32) {
    do { return try File(unowned: descriptor).write(bytes) } catch {
      // A tool ends silently when nobody reads its output any more, but a full disk must be named.
      if error.errno != EPIPE, descriptor == STDOUT_FILENO {
        writeAll(
          [UInt8](line: "Error: the output is incomplete: \(error.reason)"), to: STDERR_FILENO)
      }
    }
    exit(1)
  }

  private static func readStandardInput() -> [UInt8] {
    var bytes: [UInt8] = []
    var chunk = [UInt8](repeating: 0, count: 65536)
    while true {
      let count = Glibc.read(STDIN_FILENO, &chunk, chunk.count)
      if count > 0 {
        bytes += chunk[..<count]
      } else if count == 0 || errno != EINTR {
        return bytes
      }
    }
  }

  /// Byte by byte, so that nothing is taken from what follows; lines come from people and scripts.
  private static func readStandardLine() -> InputLine {
    var line: [UInt8] = []
    var byte: UInt8 = 0
    while true {
      let count = Glibc.read(STDIN_FILENO, &byte, 1)
      if count < 0, errno == EINTR { continue }
      if count <= 0 { return InputLine(line, hasEnd: false) }
      if byte == 10 { return InputLine(line, hasEnd: true) }
      line.append(byte)
    }
  }
}
