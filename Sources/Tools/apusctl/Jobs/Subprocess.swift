// Running a program and waiting for it.

import ApusBase
import ApusCommandKit
import CApusProcess
import Glibc

/// A child with this process's output, an empty input, and signals as in a new process.
enum Subprocess {
  enum End: Equatable {
    case exit(Int32)
    case signal(Int32)
    /// Could not be started; the reason in Go's words.
    case notStarted(String)

    init(waitStatus: Int32) {
      let signal = waitStatus & 0x7f
      self = signal != 0 ? .signal(signal) : .exit(waitStatus >> 8 & 0xff)
    }

    init(_ program: String, failed code: Int32) {
      self = .notStarted(
        code == ENOENT && !program.contains("/")
          ? "exec: \(GoText.quote(program)): executable file not found in $PATH"
          : "fork/exec \(program): \(SystemText.error(code))")
    }

    /// Nil for success; otherwise in Go's words.
    var failure: String? {
      switch self {
      case .exit(0): nil
      case .exit(let code): "exit status \(code)"
      case .signal(let number): "signal: \(SystemText.signal(number))"
      case .notStarted(let reason): reason
      }
    }

    /// What etcdctl exits with in its place.
    var exitCode: Int32 {
      switch self {
      case .exit(let code): code
      case .signal: 255
      case .notStarted: CommandFailure.Code.error
      }
    }
  }

  /// - Parameters:
  ///   - variables: `NAME=value`, besides the inherited ones.
  ///   - replacesInherited: which of two variables with one name counts.
  static func run(_ words: [String], variables: [String], replacesInherited: Bool) -> End {
    var (process, status) = (pid_t(), Int32(0))
    let failure = spawn(
      &process, words[0], words,
      environment(adding: variables, replacesInherited: replacesInherited))
    guard failure == 0 else { return End(words[0], failed: failure) }
    while waitpid(process, &status, 0) < 0, errno == EINTR {}
    return End(waitStatus: status)
  }

  /// Returns 0 or an `errno`.
  ///
  /// - Parameter descriptor: stays open in the child, although it is marked close-on-exec.
  static func spawn(
    _ process: inout pid_t, _ program: String, _ words: [String], _ environment: [String],
    passing descriptor: Int32? = nil
  ) -> Int32 {
    var actions = posix_spawn_file_actions_t()
    var attributes = posix_spawnattr_t()
    posix_spawn_file_actions_init(&actions)
    posix_spawnattr_init(&attributes)
    defer {
      posix_spawn_file_actions_destroy(&actions)
      posix_spawnattr_destroy(&attributes)
    }
    posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
    // Equal descriptors clear the flag (POSIX.1-2024, and glibc since 2.29).
    if let descriptor { posix_spawn_file_actions_adddup2(&actions, descriptor, descriptor) }
    // This process ignores closed pipes; its children are not to inherit that.
    var signals = sigset_t()
    sigemptyset(&signals)
    sigaddset(&signals, SIGPIPE)
    posix_spawnattr_setsigdefault(&attributes, &signals)
    posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGDEF))
    return withVector(words) { arguments in
      withVector(environment) {
        posix_spawnp(&process, program, &actions, &attributes, arguments, $0)
      }
    }
  }

  static func environment(adding variables: [String], replacesInherited: Bool) -> [String] {
    var added = variables
    var result: [String] = []
    var entry = environ
    while let pointer = entry.pointee {
      entry += 1
      let text = RawText.string(UnsafeRawBufferPointer(start: pointer, count: strlen(pointer)))
      let name = text.prefix { $0 != "=" } + "="
      if added.contains(where: { $0.hasPrefix(name) }) {
        if replacesInherited { continue }
        added.removeAll { $0.hasPrefix(name) }
      }
      result.append(text)
    }
    return result + added
  }

  /// Provides the words as C strings, followed by a null pointer.
  static func withVector(
    _ words: [String], _ body: ([UnsafeMutablePointer<CChar>?]) -> Int32
  ) -> Int32 {
    let vector = words.map(copy)
    defer { for pointer in vector { free(pointer) } }
    return body(vector + [nil])
  }

  private static func copy(_ text: String) -> UnsafeMutablePointer<CChar>? {
    let bytes = RawText.bytes(text).filter { $0 != 0 } + [0]
    return bytes.withUnsafeBufferPointer { buffer in
      buffer.withMemoryRebound(to: CChar.self) { $0.baseAddress.map { strdup($0) } }
    }
  }
}
