// What the process was started with.

import ApusBase
import Glibc

public enum ProcessInput {
  /// Exits if the arguments are unknown, because the program would otherwise ignore all its flags.
  /// The Swift runtime finds them through /proc, and reports none if that is not mounted.
  public static func requireArguments() {
    guard CommandLine.argc == 0 else { return }
    Console.standard.printFailure("cannot read the command line; mount /proc")
    exit(1)
  }

  /// The words after the program's name, with all their bytes.
  public static var words: [String] {
    (0..<Int(CommandLine.argc)).dropFirst().compactMap { index in
      CommandLine.unsafeArgv[index].map { pointer in
        RawText.string(UnsafeRawBufferPointer(start: pointer, count: strlen(pointer)))
      }
    }
  }

  /// How the program was called, without its folder.
  public static var programName: String {
    CommandLine.arguments.first?.split(separator: "/").last.map(String.init) ?? ""
  }

  /// A reader that has gone is an error of a write, not the end by a signal.
  public static func ignoreClosedPipes() { signal(SIGPIPE, SIG_IGN) }
}
