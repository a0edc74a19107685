import Glibc

/// The command line, also where the Swift runtime reports none: in a chroot without /proc, and after
/// a preloaded library such as libfaketime has changed the environment.
public enum ProcessArguments {
  /// With the program's name; empty if it cannot be found. The first use must be on the main thread,
  /// before the program changes its environment.
  public static let bytes: [Bytes] = {
    let reported = copy(CommandLine.unsafeArgv, count: Int(CommandLine.argc))
    guard reported.isEmpty else { return reported }
    guard let text = try? WholeFile.read("/proc/self/cmdline") else { return onStack() }
    return text.split(separator: 0, omittingEmptySubsequences: false).dropLast().map { Bytes($0) }
  }()

  /// The same as valid UTF-8.
  public static var all: [String] { bytes.map { String(decoding: $0, as: UTF8.self) } }

  public static var afterName: [String] { Array(all.dropFirst()) }

  /// A process starts with these words on its stack: argc, the arguments, a null pointer, and the
  /// environment (System V ABI, "Initial Process Stack"). No pointer is as small as argc.
  private static func onStack() -> [Bytes] {
    let environment = environ
    var local = 0
    // setenv moves the environment to the heap, which lies below the stack.
    guard withUnsafePointer(to: &local, { UnsafeRawPointer($0) < UnsafeRawPointer(environment) })
    else { return [] }
    var count = 0
    while Int(bitPattern: environment[-count - 2]) != count { count += 1 }
    return copy(environment - count - 1, count: count)
  }

  private static func copy(_ start: UnsafePointer<UnsafeMutablePointer<CChar>?>, count: Int)
    -> [Bytes]
  {
    UnsafeBufferPointer(start: start, count: count).compactMap { pointer in
      pointer.map { Bytes(UnsafeRawBufferPointer(start: $0, count: strlen($0))) }
    }
  }
}
