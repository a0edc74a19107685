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

  /// Asks the quota monitor to raise this member's NOSPACE alarm, and fails the call once it has.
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

  /// Catches up with the leader, in case the alarm has been disarmed, and proposes the write only
  /// if it has.
  ///
  /// Under the alarm, every member would refuse the write when applying it. Each attempt would only
  /// use up more of a nearly full disk for the WAL.
  func proposeUnderAlarm(
    _ kind: InternalRequestEnvelope.Kind, _ payload: Bytes, for call: Call
  ) {
    catchUp(for: call) {
      guard !self.isUnderSpaceAlarm else { throw EtcdError.noSpace }
      try self.propose(kind, payload, for: call)
    }
  }
}
