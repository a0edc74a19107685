import ApusBootstrap
import ApusConfiguration
import ApusDataDirectory
import ApusObservability

/// Ends a member that does not belong in its cluster. With `--membership=auto` the program restarts.
struct MemberProcessHost {
  let configuration: MemberConfiguration
  let log: EtcdLogger

  var rejoins: Bool { configuration.membership == .auto }

  func rejoin(_ cause: RejoinCause) {
    if rejoins { ProcessRestart.executeOrExit(because: .rejoin(cause), log: log) }
  }

  /// Like ``rejoin(_:)``, but it also holds for later starts.
  func retire(_ retirement: Retirement) {
    guard rejoins else { return }
    do { try configuration.directory.retirement.write(retirement) } catch {
      log.warn("cannot record that the member must not vote", ("error", "\(error)"))
    }
    rejoin(.lostEntries)
  }
}
