import ApusBase
import EtcdAPI
import StoreActor

/// Refuses writes that exceed the space quota, and has the NOSPACE alarm raised for them.
///
/// Only stored bytes count. Writes in flight may store nothing, so they only narrow the write window.
final class SpaceGate {
  private let member: MemberView
  /// Refused requests, which fail once the alarm is raised.
  private var refused: [Waiter] = []

  init(_ member: MemberView) { self.member = member }

  func hasSpace(for cost: Int64) -> Bool {
    guard cost > 0, let left = member.storeStatus.space.leftBytes else { return true }
    return cost < left
  }

  /// Asks the quota monitor to raise this member's NOSPACE alarm, and fails the call once it has.
  func refuse(_ call: Call) { refuse(.call(call)) }

  func refuse(_ waiter: Waiter) {
    // The alarm stops every member's writes, and the cluster does not depend on a learner's space.
    guard !member.isLearner else { return waiter.answer(.failure(.noSpace)) }
    refused.append(waiter)
    member.host.quotaExceeded()
  }

  /// The alarm is in force, or could not be raised; the quota is exceeded either way.
  func alarmSettled() {
    for waiter in exchange(&refused, with: []) { waiter.answer(.failure(.noSpace)) }
  }
}
