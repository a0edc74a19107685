import ApusAutopilot
import ApusBase
import ApusConfiguration
import ApusObservability
import Glibc
import Synchronization

/// How a member with `--membership=auto` gives up its ID and joins again as a new member.
struct Rejoin: Sendable {
  private static let variable = "APUS_REJOIN"
  private static let isRestarting = Mutex(())

  private let configuration: MemberConfiguration
  private let log: EtcdLogger

  /// Returns nil in manual mode, where only an operator replaces a member.
  init?(configuration: MemberConfiguration, log: EtcdLogger) {
    guard configuration.membership == .auto else { return nil }
    self.configuration = configuration
    self.log = log
  }

  /// Whether ``restart(because:)`` has started this process. It returns true only once, so that
  /// a later restart of another kind does not inherit the answer.
  static func takeMark() -> Bool {
    defer { unsetenv(variable) }
    return getenv(variable) != nil
  }

  /// Records durably that the data must not be used again, and restarts the program. The files stay
  /// in place until the cluster has admitted the new member. Any thread.
  func restart(because reason: String) -> Never {
    Self.isRestarting.withLock { _ in
      log.warn("the member gives up its ID and restarts without its data", ("reason", reason))
      do {
        try TicketFile(configuration.directory).write(.rejoining)
      } catch {
        FatalExit(log: log).end("\(reason). The member cannot rejoin: \(error)")
      }
      log.sink.flush()
      ProcessRestart.execute(setting: [Self.variable: "1"])
    }
    FatalExit(log: log).end("cannot restart the program: \(SystemText.error(errno))")
  }
}
