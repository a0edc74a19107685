import ApusBase
import ApusObservability
import EtcdAPI
import RaftActor
import StoreActor
import Synchronization

/// Logs each alarm that stops writes, once after it is raised and once after every start. Alarms are
/// stored, so removing the cause and restarting does not end them.
final class AlarmLog: Sendable {
  /// Up to this entry, the WAL may raise alarms that were disarmed long ago.
  private let commitAtStart: LogIndex
  private let log: EtcdLogger
  private let logged = Mutex<[AlarmSet.Alarm]>([])

  init(commitAtStart: LogIndex, log: EtcdLogger) {
    self.commitAtStart = commitAtStart
    self.log = log
  }

  func tick(_ status: StoreStatus) {
    guard status.applied >= commitAtStart else { return }
    let previous = logged.withLock { logged in
      defer { logged = status.alarms }
      return logged
    }
    for alarm in status.alarms where !previous.contains(alarm) {
      switch alarm.kind {
      case .nospace:
        warn(
          "NOSPACE", of: alarm.member,
          "free space or raise --quota-backend-bytes on all members, then run: apusctl alarm disarm"
        )
      case .corrupt:
        warn("CORRUPT", of: alarm.member, "see docs/operate/corruption.md before you disarm it")
      default: break
      }
    }
  }

  private func warn(_ name: String, of member: MemberID, _ advice: String) {
    log.warn(
      "an alarm is active, so writes are rejected; a restart does not clear it", ("alarm", name),
      ("alarm-member-id", member.hex), ("advice", advice))
  }
}
