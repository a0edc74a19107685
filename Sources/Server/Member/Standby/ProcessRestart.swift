import ApusBase
import ApusBootstrap
import ApusObservability
import ApusPeerTransport
import CApusProcess
import Glibc

/// Replaces the process by a new run of the same program with the same arguments.
enum ProcessRestart {
  /// Holds the ``RestartReason`` as JSON.
  private static let variable = "APUS_RESTARTED"
  private static let link = "/proc/self/exe"

  /// Nil if an operator or a supervisor has started this run.
  ///
  /// Another release may have passed a value that this one cannot read. It must still count as a
  /// restart, or `--force-new-cluster` would be carried out again.
  static var reason: RestartReason? {
    getenv(variable).map { RestartReason(peerJSON: Bytes(String(cString: $0).utf8)) ?? .resume }
  }

  /// The launcher sets it. Other threads do not inherit it (PR_SET_PDEATHSIG(2const)).
  private static let parentDeathSignal = apus_parent_death_signal()

  /// Call it on the main thread at each start.
  static func prepare() {
    _ = parentDeathSignal
    // A process that was started through the link is named "exe", and `pgrep` would not find it.
    let path = "/proc/self/comm"
    guard (try? WholeFile.read(path)) == Bytes("exe\n".utf8),
      let name = ProcessArguments.all.first?.split(separator: "/").last
    else { return }
    try? WholeFile.write(Bytes(name.utf8), to: path)
  }

  static func executeOrExit(because reason: RestartReason, log: EtcdLogger) -> Never {
    log.sink.flush()
    execute(because: reason)
    FatalExit(log: log).end("cannot restart the program: \(SystemText.error(errno))")
  }

  /// Returns only if it fails. Any thread.
  ///
  /// execve(2) stops all threads at once, so nothing is written or answered afterwards, and the files
  /// are left as after a kill.
  static func execute(because reason: RestartReason) {
    let environment =
      ProcessEnvironment.entries.filter { !$0.hasPrefix("\(variable)=") }
      + ["\(variable)=\(String(decoding: reason.peerJSON, as: UTF8.self))"]
    // The new program inherits this thread's signal mask, and worker threads block all signals.
    var none = sigset_t()
    sigemptyset(&none)
    pthread_sigmask(SIG_SETMASK, &none, nil)
    apus_set_parent_death_signal(parentDeathSignal)
    let entries: [UnsafeMutablePointer<CChar>?] = environment.map { strdup($0) }
    let arguments: [UnsafeMutablePointer<CChar>?] = ProcessArguments.bytes.map {
      strdup($0.map { CChar(truncatingIfNeeded: $0) } + [0])
    }
    if let program = realpath(link, nil) { execve(program, arguments + [nil], entries + [nil]) }
    // An upgrade has replaced the file. The link still opens the running program (proc_pid_exe(5)).
    execve(link, arguments + [nil], entries + [nil])
  }
}
