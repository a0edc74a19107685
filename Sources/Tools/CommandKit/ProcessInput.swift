// What the process was started with.

import ApusBase
import Glibc

public enum ProcessInput {
  /// The command line. Read it on the main thread, before anything changes the environment.
  ///
  /// The Swift runtime reports no arguments if /proc is not mounted, as in a bare chroot.
  private static let commandLine: [Bytes] = {
    let reported = UnsafeBufferPointer(start: CommandLine.unsafeArgv, count: Int(CommandLine.argc))
    return (reported.isEmpty ? argumentsOnStack() : reported).compactMap { pointer in
      pointer.map { Bytes(UnsafeRawBufferPointer(start: $0, count: strlen($0))) }
    }
  }()

  /// A process starts with these words on its stack: argc, the arguments, a null pointer, and the
  /// environment (System V ABI, "Initial Process Stack"). No pointer is as small as argc.
  private static func argumentsOnStack() -> UnsafeBufferPointer<UnsafeMutablePointer<CChar>?> {
    let environment = environ
    var local = 0
    // setenv moves the environment to the heap, which lies below the stack.
    guard withUnsafePointer(to: &local, { UnsafeRawPointer($0) < UnsafeRawPointer(environment) })
    else {
      Console.standard.printFailure("cannot read the command line; mount /proc")
      exit(1)
    }
    var count = 0
    while Int(bitPattern: environment[-count - 2]) != count { count += 1 }
    return UnsafeBufferPointer(start: environment - count - 1, count: count)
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
