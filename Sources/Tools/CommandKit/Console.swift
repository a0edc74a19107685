// Standard input, output and error of the process.

import ApusBase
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
public struct Console: Sendable {
  public var write: @Sendable ([UInt8]) -> Void
  public var writeError: @Sendable ([UInt8]) -> Void
  public var readLine: @Sendable () -> InputLine
  /// All that is left of the input.
  public var readAll: @Sendable () -> [UInt8]
  /// Whether a terminal shows what is typed.
  public var hidesInput: @Sendable (Bool) -> Void
  public var coloursOutput = false
  public var coloursErrors = false
  /// The current width of the terminal; nil if the output is not a terminal.
  public var terminalWidth: @Sendable () -> Int? = { nil }

  public init(
    write: @escaping @Sendable ([UInt8]) -> Void,
    writeError: @escaping @Sendable ([UInt8]) -> Void,
    readLine: @escaping @Sendable () -> InputLine, readAll: @escaping @Sendable () -> [UInt8],
    hidesInput: @escaping @Sendable (Bool) -> Void = { _ in }
  ) {
    self.write = write
    self.writeError = writeError
    self.readLine = readLine
    self.readAll = readAll
    self.hidesInput = hidesInput
  }

  public func print(_ text: String, _ emphasis: Emphasis? = nil) {
    write([UInt8](line: coloursOutput ? emphasis?.mark(text) ?? text : text))
  }

  public func printError(_ text: String, _ emphasis: Emphasis? = nil) {
    writeError([UInt8](line: coloursErrors ? emphasis?.mark(text) ?? text : text))
  }

  /// `Error: REASON`
  public func printFailure(_ reason: String) {
    printError((coloursErrors ? Emphasis.bad.mark("Error:") : "Error:") + " " + reason)
  }

  /// Escapes control characters only on a terminal, because scripts expect the bytes of etcdctl.
  public func print(_ table: Table) {
    write((terminalWidth() == nil ? table : table.printable).drawn(hasColours: coloursOutput))
  }

  public static let standard = {
    var console = Console(
      write: { writeAll($0, to: STDOUT_FILENO) },
      writeError: { writeAll($0, to: STDERR_FILENO) },
      readLine: { readStandardLine() },
      readAll: { readStandardInput() }, hidesInput: { hideStandardInput($0) })
    let environment = ProcessEnvironment.variables
    console.coloursOutput = Terminal.hasColours(STDOUT_FILENO, environment: environment)
    console.coloursErrors = Terminal.hasColours(STDERR_FILENO, environment: environment)
    console.terminalWidth = { Terminal.width(STDOUT_FILENO) }
    return console
  }()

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
    var rest = bytes[...]
    while !rest.isEmpty {
      let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
      if count > 0 {
        rest = rest.dropFirst(count)
      } else if count < 0, errno == EINTR {
        continue
      } else {
        // Nobody reads any more: what a command line tool does then is to end.
        exit(1)
      }
    }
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
