import ApusActors
import ApusBase
import ApusClientAPI
import ApusObservability
import ApusUsage
import RaftActor
import StoreActor

/// Proposes the quota monitor's alarms through the client server, like those of an operator.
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
    servers.send(
      .read(.usage(UsageRequest(.largest, limit: 3)), linearizable: false) { [log] outcome in
        guard case .message(let message) = outcome,
          let report = UsageMessage.decode(message).flatMap(UsageReport.init(json:))
        else { return }
        log.warn(
          "these prefixes take most space; apusctl usage shows more",
          ("prefixes", report.highlights.joined(separator: ", ")))
      })
  }
}
