// Running a command for no longer than a lease lasts.

import ApusBase
import EtcdClient
import Glibc

/// A command that runs under a ``Guardian``.
struct GuardedJob {
  let lease: LeaseSession
  let interruption: Interruption

  /// Returns when the command has ended; nil if it was stopped because the lease was lost.
  ///
  /// A command that exits by itself may have started a service on purpose, which is left running.
  /// After any other end, its descendants are stopped too.
  func run(_ words: [String], variables: [String]) -> Subprocess.End? {
    guard let (link, remote) = GuardianLink.pair() else {
      return .notStarted("cannot create a socket: \(SystemText.error(errno))")
    }
    defer { close(link.descriptor) }
    let (tree, grace, deadline) = (ProcessTree(), lease.margin / 2, lease.safeUntil)
    var guardian = pid_t()
    // This path also works after an upgrade has replaced the program's file.
    let failure = Subprocess.spawn(
      &guardian, "/proc/self/exe",
      Guardian.arguments(link: remote, deadline: deadline, grace: grace) + words,
      Subprocess.environment(adding: variables, replacesInherited: false),
      passing: remote.descriptor)
    close(remote.descriptor)
    guard failure == 0 else {
      return .notStarted("cannot run /proc/self/exe: \(SystemText.error(failure))")
    }
    let end = wait(link, sent: deadline, for: words[0])
    var isReleased = false
    if case .exit = end { isReleased = !interruption.isRaised }
    if isReleased { link.send(.release) }
    shutdown(link.descriptor, Int32(SHUT_WR))
    while waitpid(guardian, nil, 0) < 0, errno == EINTR {}
    // This finds something only if the guardian was killed.
    if !isReleased { tree.terminate(grace: grace) }
    return end
  }

  private func wait(_ link: GuardianLink, sent: Instant, for program: String) -> Subprocess.End? {
    var sent = sent
    while !lease.isLost {
      if case let deadline = lease.safeUntil, deadline != sent {
        link.send(.deadline, Int64(clamping: deadline.nanoseconds))
        sent = deadline
      }
      if let number = interruption.takeSignal() { link.send(.signal, Int64(number)) }
      switch link.receive(milliseconds: 10) {
      case (.ended, let status)?: return Subprocess.End(waitStatus: Int32(clamping: status))
      case (.notStarted, let code)?: return Subprocess.End(program, failed: Int32(clamping: code))
      case (.expired, _)?: return nil
      // The kernel kills the command together with its guardian.
      case _?: return .signal(SIGKILL)
      case nil: break
      }
    }
    return nil
  }
}
