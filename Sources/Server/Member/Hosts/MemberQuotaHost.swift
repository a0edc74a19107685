import ApusActors
import ApusBase
import ApusClientAPI
import ApusObservability
import RaftActor
import StoreActor

/// Has the quota monitor's alarms proposed by the client server, like those of an operator.
struct MemberQuotaHost: QuotaHost {
  let monitor: Inbox<QuotaInput>
  let servers: ServerInboxes
  let log: EtcdLogger

  func propose(alarm request: Bytes) {
    servers.send(
      .propose(.alarm, request) { [monitor] in monitor.send(.settled($0.isMessage)) })
  }

  func alarmSettled() { servers.send(.spaceAlarmSettled) }

  func warn(_ message: String, usedBytes: Int64, quotaBytes: Int64) {
    log.warn(message, ("quota-size-bytes", quotaBytes), ("size-bytes", usedBytes))
  }
}
