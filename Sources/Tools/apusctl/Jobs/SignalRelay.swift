// Passing a signal on to a command exactly once.

import ApusBase
import CApusProcess
import Glibc

/// A terminal, `timeout` and a service manager signal the command too, and a second signal often
/// skips its cleanup. The receiver cannot tell whether a signal went to it alone (kill(2)), so a
/// witness process waits beside the command, and a signal that also ends the witness is not passed on.
struct SignalRelay {
  /// For the witness to end after a signal was reported.
  private static let delay: Duration = .milliseconds(200)
  /// For a signal to be reported after the witness has ended.
  private static let memory: Duration = .seconds(1)

  private let group: pid_t
  private var witness: pid_t
  private var witnessed: (end: Subprocess.End, until: Instant)?
  private var pending: (number: Int32, due: Instant)?

  /// - Parameter group: the process group in which the command starts.
  init(group: pid_t) {
    self.group = group
    witness = apus_fork_witness(group)
  }

  mutating func receive(_ number: Int32) {
    pending = (number, pending?.due ?? Instant.now + Self.delay)
  }

  mutating func noteEnd(of process: pid_t, status: Int32) {
    guard process == witness else { return }
    // It exits with the number of its signal.
    witnessed = (Subprocess.End(waitStatus: status), Instant.now + Self.memory)
    witness = apus_fork_witness(group)
  }

  mutating func passOn(to command: pid_t) {
    guard let (number, due) = pending, Instant.now >= due else { return }
    pending = nil
    let wasWitnessed = witnessed.map { $0.end == .exit(number) && due < $0.until } ?? false
    // A command that has left the group has missed what the witness got.
    if !wasWitnessed || getpgid(command) != group { kill(command, number) }
  }
}
