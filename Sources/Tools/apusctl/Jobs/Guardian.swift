// The process between `lock` and its command.

import ApusBase
import ApusCommandKit
import CApusProcess
import Glibc

/// A process that is killed or stopped can neither renew its lease nor end its command. So a second
/// run of this program starts the command, and ends it with all its descendants when the first one
/// is gone or sends no further deadline. ``GuardedJob`` is the other side.
///
/// If both are killed at once, the command's children remain.
struct Guardian {
  private static let marker = "--guard-command"

  private let link: GuardianLink
  private var deadline: Instant

  /// The arguments that precede the command.
  static func arguments(link: GuardianLink, deadline: Instant, grace: Duration) -> [String] {
    // The packages have one file for several programs, and the name selects one.
    ["apusctl", marker, "\(link.descriptor)", "\(deadline.nanoseconds)", "\(grace.nanoseconds)"]
  }

  /// Returns only if this process was not started with ``arguments(link:deadline:grace:)``.
  static func runIfRequested() {
    guard ProcessArguments.bytes.dropFirst().first == Bytes(marker.utf8) else { return }
    let words = ProcessInput.words
    guard words.count > 4, let descriptor = Int32(words[1]), let deadline = UInt64(words[2]),
      let grace = Int64(words[3]), fcntl(descriptor, F_SETFD, FD_CLOEXEC) == 0
    else { return }
    let tree = ProcessTree()
    var guardian = Guardian(
      link: GuardianLink(descriptor: descriptor), deadline: Instant(nanoseconds: deadline))
    if !guardian.run(Array(words[4...])) { tree.terminate(grace: .nanoseconds(grace)) }
    exit(0)
  }

  /// Returns whether the remaining processes were released.
  private mutating func run(_ words: [String]) -> Bool {
    // A service manager sends its signal to every process.
    var all = sigset_t()
    sigfillset(&all)
    sigprocmask(SIG_BLOCK, &all, nil)
    // The caller's process group is often killed or stopped as a whole. The command needs that group
    // for the terminal. A group from outside the PID namespace has the ID 0.
    let group = getpgrp()
    if group > 0 { setpgid(0, 0) }
    guard Instant.now < deadline else { return expire() }
    var (child, relay) = (pid_t(), SignalRelay(group: group))
    let failure = Subprocess.withVector(words) { apus_spawn_tethered(&child, $0, group) }
    guard failure == 0 else {
      link.send(.notStarted, Int64(failure))
      return false
    }
    return watch(child, &relay)
  }

  private mutating func watch(_ child: pid_t, _ relay: inout SignalRelay) -> Bool {
    var isRunning = true
    while true {
      var status: Int32 = 0
      while case let process = waitpid(-1, &status, WNOHANG), process > 0 {
        relay.noteEnd(of: process, status: status)
        guard isRunning, process == child else { continue }
        isRunning = false
        link.send(.ended, Int64(status))
      }
      if isRunning { relay.passOn(to: child) }
      switch link.receive(milliseconds: 10) {
      case (.deadline, let value)?: deadline = Instant(nanoseconds: UInt64(clamping: value))
      case (.signal, let number)?: relay.receive(Int32(clamping: number))
      case (let kind, _)?: return kind == .release
      case nil: if Instant.now >= deadline { return expire() }
      }
    }
  }

  private func expire() -> Bool {
    link.send(.expired)
    return false
  }
}
