// Stopping a command together with the processes that it has started.

import ApusBase
import CApusProcess
import Glibc

/// The processes that this one starts from now on, and all that they start, as `/proc` shows them.
///
/// A process group would be simpler, but a command in a group of its own would no longer receive
/// the terminal's Ctrl-C, and a daemon leaves its group.
struct ProcessTree {
  /// A shell that has replaced itself with this program may have left it children.
  private var inherited: Set<pid_t> = []

  init() {
    // Orphans then become children of this process, even daemons (PR_SET_CHILD_SUBREAPER(2const)).
    apus_become_subreaper()
    // If SIGCHLD were still ignored, exit codes would be discarded (wait(2)).
    signal(SIGCHLD, SIG_DFL)
    inherited = running()
  }

  /// Sends SIGTERM to the tree, and SIGKILL to the processes that remain after `grace`.
  func terminate(grace: Duration) {
    let deadline = Instant.now + grace
    for process in running() { kill(process, SIGTERM) }
    while !running().isEmpty, Instant.now < deadline { blockThread(for: .milliseconds(10)) }
    // A process may have started another since the scan, but not since its SIGKILL.
    var killed: Set<pid_t> = []
    while case let new = running().subtracting(killed).filter({ kill($0, SIGKILL) == 0 }),
      !new.isEmpty
    {
      killed.formUnion(new)
    }
  }

  private func running() -> Set<pid_t> {
    // Reading /proc is slow, and this call fails at once if there is no child (wait(2)).
    var info = siginfo_t()
    guard waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) == 0 else { return [] }
    var children: [pid_t: [pid_t]] = [:]
    for process in ((try? Directory.names("/proc")) ?? []).compactMap({ pid_t($0) }) {
      guard !inherited.contains(process), let status = ProcessStatus(of: process),
        !status.hasExited, let parent = status.parent
      else { continue }
      children[parent, default: []].append(process)
    }
    var found: Set<pid_t> = []
    var pending = children[getpid()] ?? []
    while let process = pending.popLast() {
      if found.insert(process).inserted { pending += children[process] ?? [] }
    }
    return found
  }
}
