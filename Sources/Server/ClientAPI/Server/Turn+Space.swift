import ApusActors
import ApusBase
import ApusObservability
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// The space quota, and the NOSPACE alarm that refuses writes once it is exceeded.
extension Turn {
  func hasSpace(for cost: Int64) -> Bool {
    guard cost > 0, let left = storeStatus.space.leftBytes else { return true }
    return Int64(waiting.writeBytes) + cost < left
  }

  var isUnderSpaceAlarm: Bool {
    !storeStatus.alarms.isEmpty && storeStatus.alarms.contains { $0.kind == .nospace }
  }

  /// Fails the call once this member's alarm is raised, which the quota monitor sees to.
  func refuseForSpace(_ call: Call) { refuseForSpace(.call(call)) }

  func refuseForSpace(_ waiter: Waiter) {
    refusedForSpace.append(waiter)
    host.quotaExceeded()
  }

  /// The alarm is in force, or could not be raised; the quota is exceeded either way.
  func spaceAlarmSettled() {
    let refused = refusedForSpace
    refusedForSpace = []
    for waiter in refused { waiter.answer(.failure(.noSpace)) }
  }

  /// Proposes what takes space if the alarm has been taken back, which this member may not know yet.
  ///
  /// Under the alarm every member would refuse it when it is applied. In the log it would only take the room that a
  /// full disk has left, again with each try.
  func proposeUnderAlarm(
    _ kind: InternalRequestEnvelope.Kind, _ payload: Bytes, for call: Call
  ) {
    catchUp(for: call) {
      guard !self.isUnderSpaceAlarm else { throw EtcdError.noSpace }
      try self.propose(kind, payload, for: call)
    }
  }
}
