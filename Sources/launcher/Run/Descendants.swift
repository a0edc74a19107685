import ApusBase
import CApusProcess
import Glibc

/// The processes that this one starts, and all that they start. Unlike a `ChildProcess`, they share
/// its input, output and terminal. For a process with one thread and no event loop.
struct Descendants {
  /// Tells a process that waits here that its parent has died.
  static let orphanSignal = SIGUSR1

  /// How a child has ended.
  struct End {
    let pid: Int32
    /// As a shell reports it.
    let status: Int32
    var wasInterrupted = false

    /// A shell goes on with its loop after Ctrl-C, unless its child has died of SIGINT (bash(1), SIGNALS).
    func passOn() -> Never {
      if wasInterrupted {
        var interrupt = sigset_t()
        sigaddset(&interrupt, SIGINT)
        signal(SIGINT, SIG_DFL)
        sigprocmask(SIG_UNBLOCK, &interrupt, nil)
        raise(SIGINT)
      }
      exit(status)
    }
  }

  private var signals = sigset_t()
  /// A shell that has replaced itself with the launcher may have left it children.
  private let inherited = Descendants.children

  init() throws(SystemCallError) {
    // Orphans then become children of this process, even daemons (PR_SET_CHILD_SUBREAPER(2const)).
    guard apus_become_subreaper() == 0 else { throw SystemCallError("become", "a subreaper") }
    // If SIGCHLD were still ignored, exit codes would be discarded (wait(2)).
    signal(SIGCHLD, SIG_DFL)
    for number in [SIGCHLD, SIGINT, SIGTERM, SIGHUP, SIGQUIT, Self.orphanSignal] {
      sigaddset(&signals, number)
    }
    // A message to a closed pipe, or to the terminal from the background, must not stop the cleanup.
    var blocked = signals
    for number in [SIGPIPE, SIGTTOU] { sigaddset(&blocked, number) }
    sigprocmask(SIG_BLOCK, &blocked, nil)
  }

  /// - Parameters:
  ///   - group: the process group to join; nil stays in this one.
  ///   - log: a file that takes the output.
  ///   - deathSignal: what the child gets if this process dies.
  func start(
    _ command: [Bytes], group: Int32? = nil, log: String? = nil, deathSignal: Int32 = SIGKILL
  ) throws(SystemCallError) -> Int32 {
    var (actions, attributes) = (posix_spawn_file_actions_t(), posix_spawnattr_t())
    posix_spawn_file_actions_init(&actions)
    posix_spawnattr_init(&attributes)
    defer {
      posix_spawn_file_actions_destroy(&actions)
      posix_spawnattr_destroy(&attributes)
    }
    if let log {
      posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, log, O_WRONLY | O_CREAT, 0o600)
      posix_spawn_file_actions_adddup2(&actions, STDOUT_FILENO, STDERR_FILENO)
    }
    var none = sigset_t()
    posix_spawnattr_setsigmask(&attributes, &none)
    posix_spawnattr_setpgroup(&attributes, group ?? 0)
    posix_spawnattr_setflags(
      &attributes, Int16(POSIX_SPAWN_SETSIGMASK | (group == nil ? 0 : POSIX_SPAWN_SETPGROUP)))
    var pid: Int32 = 0
    let error = withArgumentVector(Self.launcher(Tether.arguments(signal: deathSignal)) + command) {
      posix_spawn(&pid, Tether.program, &actions, &attributes, $0, environ)
    }
    guard error == 0 else { throw SystemCallError("start", "a process", errno: error) }
    return pid
  }

  /// The command that runs this program with the arguments.
  static func launcher(_ arguments: [String]) -> [Bytes] {
    ([Files.program] + arguments).map { Bytes($0.utf8) }
  }

  /// Passes signals on to a child until it or `other` exits.
  ///
  /// - Returns: nil after ``orphanSignal``.
  func wait(for child: Int32, or other: Int32? = nil) -> End? {
    var (signals, info, status) = (signals, siginfo_t(), Int32(0))
    while true {
      while case let pid = waitpid(-1, &status, WNOHANG), pid > 0 {
        guard pid == child || pid == other else { continue }
        let number = status & 0x7f
        return End(
          pid: pid, status: number == 0 ? status >> 8 & 0xff : 128 + number,
          wasInterrupted: number == SIGINT)
      }
      switch sigwaitinfo(&signals, &info) {
      case Self.orphanSignal: return nil
      case SIGCHLD, -1: break
      // The terminal has sent Ctrl-C to the command too, and a second one often skips its cleanup.
      case SIGINT where info.si_code == SI_KERNEL, SIGQUIT where info.si_code == SI_KERNEL: break
      case let number: kill(child, number)
      }
    }
  }

  private static var children: [Int32] {
    // Reading /proc is slow, and this call fails at once if there is no child (wait(2)).
    var info = siginfo_t()
    guard waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) == 0 else { return [] }
    return ProcessTable.children(of: getpid())
  }

  /// Kills a child that has not been collected yet.
  func end(_ child: Int32) {
    kill(child, SIGKILL)
    waitpid(child, nil, 0)
  }

  /// Kills one generation after another. A child's ID cannot be reused until it has been collected.
  func killAll() {
    while true {
      let killed = Self.children.filter {
        !inherited.contains($0) && kill($0, SIGKILL) == 0
      }
      if killed.isEmpty { return }
      for pid in killed { waitpid(pid, nil, 0) }
    }
  }
}
