// What the process was started with.

import ApusBase
import Glibc

public enum ProcessInput {
  private static var commandLine: [Bytes] {
    guard !ProcessArguments.bytes.isEmpty else {
      Console.standard.printFailure("cannot read the command line; mount /proc")
      exit(1)
    }
    return ProcessArguments.bytes
  }

  /// The words after the program's name, as valid UTF-8.
  public static var arguments: [String] {
    commandLine.dropFirst().map { String(decoding: $0, as: UTF8.self) }
  }

  /// The words after the program's name, with all their bytes.
  public static var words: [String] {
    commandLine.dropFirst().map { $0.withUnsafeBytes { RawText.string($0) } }
  }

  /// How the program was called, without its folder.
  public static var programName: String {
    let name = commandLine.first?.split(separator: UInt8(ascii: "/")).last
    return String(decoding: name ?? [], as: UTF8.self)
  }

  /// A reader that has gone is an error of a write, not the end by a signal.
  public static func ignoreClosedPipes() { signal(SIGPIPE, SIG_IGN) }
}
