import ApusActors
import ApusBase
import ApusClientAPI
import RaftActor
import StoreActor

/// The member around a simulated ``Compactor`` and ``QuotaMonitor``.
struct SimulatedSpaceHost: CompactorHost, QuotaHost {
  let server: ServerLink
  let compactor = Compactor.makeInbox()
  let monitor = Inbox<QuotaInput>(name: "quota")

  func compact(_ revision: Int64, _ shortage: StoreSpace?) {
    let (kind, request) = Workload.encode(.compact(revision))
    propose(kind, request) { compactor.send(.finished($0)) }
  }

  func propose(alarm request: Bytes) { propose(.alarm, request) { monitor.send(.settled($0)) } }
  func alarmSettled() { server.send(.spaceAlarmSettled) }
  func warn(_ message: String, usedBytes: Int64, quotaBytes: Int64) {}

  private func propose(
    _ kind: InternalRequestEnvelope.Kind, _ request: Bytes, done: @escaping @Sendable (Bool) -> Void
  ) {
    server.send(
      .propose(kind, request) { if case .message = $0 { done(true) } else { done(false) } })
  }
}
