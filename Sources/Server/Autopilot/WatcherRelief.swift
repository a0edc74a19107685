import ApusBase

/// Decides with whom to exchange reports, so that all members slow their writes down for the lagging
/// watchers of one (docs/flow-control.md). Otherwise the clients of the others would use the capacity
/// that this one gives up.
///
/// The member in need tells the others, and each of them asks back for as long as the need lasts.
struct WatcherRelief: Sendable {
  /// Several responses arrive within the time for which a store honours one.
  private static let interval: Duration = .milliseconds(500)
  private static let logInterval: Duration = .seconds(60)

  private var inNeed: Set<MemberID> = []
  private var asked: Set<MemberID> = []
  private var nextRoundAt = Instant.zero
  private var nextLogAt = Instant.zero

  var isDormant: Bool { inNeed.isEmpty }

  /// Notes a report from a request or a response. A learner must not slow the voters down.
  /// - Returns: whether its sender is a voter in need.
  @discardableResult
  mutating func heard(_ report: PilotReport?, _ view: ClusterView) -> Bool {
    guard let report, report.hasLaggingWatchers == true, view[id: report.id]?.isLearner == false
    else { return false }
    inNeed.insert(report.id)
    return true
  }

  /// The members to ask now. Call ``finishedAsking(_:)`` for each.
  mutating func takeDue(_ observe: @autoclosure () -> Observation, now: Instant) -> [MemberID] {
    guard now >= nextRoundAt else { return [] }
    let observation = observe()
    let due = observation.view.members.map(\.id).filter {
      $0 != observation.id && !asked.contains($0)
        && (observation.hasLaggingWatchers || inNeed.contains($0))
    }
    (nextRoundAt, inNeed) = (now + Self.interval, [])
    asked.formUnion(due)
    return due
  }

  mutating func finishedAsking(_ member: MemberID) { asked.remove(member) }

  mutating func isLogDue(now: Instant) -> Bool {
    guard now >= nextLogAt else { return false }
    nextLogAt = now + Self.logInterval
    return true
  }
}
