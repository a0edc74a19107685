import ApusBase
import RaftActor

/// Membership changes that clients wait for, on their way to the log one at a time.
///
/// A leader takes one change at a time, and puts nothing in the place of what it cannot take. So a change waits here
/// until there is a leader that will.
struct MembershipChanges {
  /// A change that is to be offered to a leader.
  private struct Offer {
    let id: UInt64
    /// Who is to be removed and should not lead then; 0 = nobody.
    var leaving: MemberID = 0
    /// When the change is offered whoever leads.
    var patience: Instant?
  }

  /// All that are not decided.
  private var open: [UInt64: ConfChange] = [:]
  private var offers: [Offer] = []
  /// The change that was proposed last.
  private var proposed: (id: UInt64, at: Instant)?
  /// One that was lost on its way holds up the next for so long.
  let lossTimeout: Duration

  init(lossTimeout: Duration) { self.lossTimeout = lossTimeout }

  var isEmpty: Bool { open.isEmpty }

  /// - Parameters:
  ///   - leaving: the leader if it is the one to be removed: somebody else should lead before that.
  ///   - patience: until when that is waited for.
  mutating func add(_ change: ConfChange, leaving: MemberID = 0, patience: Instant? = nil) {
    open[change.id] = change
    offers.append(Offer(id: change.id, leaving: leaving, patience: patience))
  }

  /// The change to propose now, if there is one.
  mutating func next(leader: MemberID, now: Instant) -> ConfChange? {
    guard !isUnderWay(now: now) else { return nil }
    let position = offers.firstIndex { $0.leaving != leader || $0.patience ?? now <= now }
    guard let position, let change = open[offers.remove(at: position).id] else { return nil }
    propose(change.id, now: now)
    return change
  }

  /// Notes a change that is proposed without having waited here.
  mutating func propose(_ id: UInt64, now: Instant) { proposed = (id, now) }

  /// Whether the last change may still be decided.
  func isUnderWay(now: Instant) -> Bool { proposed.map { now < $0.at + lossTimeout } ?? false }

  /// The change found no leader, so it is in no log, and is offered again. False if it is not one of these.
  mutating func cameBack(_ id: UInt64) -> Bool {
    guard open[id] != nil else { return false }
    proposed = nil
    offers.append(Offer(id: id))
    return true
  }

  /// The change is decided, or nobody waits for it any more.
  mutating func finish(_ id: UInt64) {
    open[id] = nil
    offers.removeAll { $0.id == id }
    if proposed?.id == id { proposed = nil }
  }
}
