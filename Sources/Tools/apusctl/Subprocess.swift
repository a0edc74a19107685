// Running a program and waiting for it.

import ApusBase
import ApusCommandKit
import Glibc

/// A child with this process's output, an empty input, and signals as in a new process.
enum Subprocess {
  enum End: Equatable {
    case exit(Int32)
    case signal(Int32)
    /// Could not be started; the reason in Go's words.
    case notStarted(String)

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

  /// When to stop a child that is still running.
  struct Stop {
    /// Polled while the child runs.
    let isDue: () -> Bool
    /// The time between SIGTERM and SIGKILL.
    let grace: Duration
  }

  private static let pollMicrosecondsMax: UInt32 = 10_000

  /// - Parameters:
  ///   - variables: `NAME=value`, besides the inherited ones.
  ///   - replacesInherited: which of two variables with one name counts.
  static func run(
    _ words: [String], variables: [String], replacesInherited: Bool, stop: Stop? = nil
  ) -> End {
    var arguments: [UnsafeMutablePointer<CChar>?] = words.map(copy) + [nil]
    var environment = merged(variables, replacesInherited) + [nil]
    var actions = posix_spawn_file_actions_t()
    var attributes = posix_spawnattr_t()
    posix_spawn_file_actions_init(&actions)
    posix_spawnattr_init(&attributes)
    defer {
      for pointer in arguments + environment { free(pointer) }
      posix_spawn_file_actions_destroy(&actions)
      posix_spawnattr_destroy(&attributes)
    }
    posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
    // This process ignores closed pipes; its children are not to inherit that.
    var signals = sigset_t()
    sigemptyset(&signals)
    sigaddset(&signals, SIGPIPE)
    posix_spawnattr_setsigdefault(&attributes, &signals)
    posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGDEF))
    var process = pid_t()
    let status = posix_spawnp(
      &process, words[0], &actions, &attributes, &arguments, &environment)
    guard status == 0 else {
      return .notStarted(
        status == ENOENT && !words[0].contains("/")
          ? "exec: \(GoText.quote(words[0])): executable file not found in $PATH"
          : "fork/exec \(words[0]): \(SystemText.error(status))")
    }
    let outcome = wait(for: process, stop)
    let signal = outcome & 0x7f
    return signal != 0 ? .signal(signal) : .exit(outcome >> 8 & 0xff)
  }

  /// Returns the child's wait status.
  private static func wait(for process: pid_t, _ stop: Stop?) -> Int32 {
    var outcome: Int32 = 0
    if let stop {
      var pause: UInt32 = 100
      while !stop.isDue() {
        guard waitpid(process, &outcome, WNOHANG) == 0 else { return outcome }
        usleep(pause)
        pause = min(2 * pause, pollMicrosecondsMax)
      }
      ProcessTree.terminate(process, grace: stop.grace)
    }
    while waitpid(process, &outcome, 0) < 0, errno == EINTR {}
    return outcome
  }

  private static func merged(
    _ variables: [String], _ replacesInherited: Bool
  ) -> [UnsafeMutablePointer<CChar>?] {
    var added = variables
    var result: [UnsafeMutablePointer<CChar>?] = []
    var entry = environ
    while let pointer = entry.pointee {
      entry += 1
      let text = String(cString: pointer)
      let name = text.prefix { $0 != "=" } + "="
      if added.contains(where: { $0.hasPrefix(name) }) {
        if replacesInherited { continue }
        added.removeAll { $0.hasPrefix(name) }
      }
      result.append(strdup(pointer))
    }
    return result + added.map(copy)
  }

  private static func copy(_ text: String) -> UnsafeMutablePointer<CChar>? {
    let bytes = RawText.bytes(text).filter { $0 != 0 } + [0]
    return bytes.withUnsafeBufferPointer { buffer in
      buffer.withMemoryRebound(to: CChar.self) { $0.baseAddress.map { strdup($0) } }
    }
  }
}
