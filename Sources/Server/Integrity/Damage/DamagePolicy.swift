import ApusBase

/// Decides how a running member responds to damage. It does no I/O.
///
/// Damaged values are mended while the member serves. Only if that fails, or if the WAL is damaged,
/// does the member give up its leadership and leave service.
struct DamagePolicy {
  /// What a member does next once nothing prevents its repair.
  enum Departure: Equatable {
    case wait
    case checkWAL
    case leave(Damage.Kind)
  }

  /// A damaged segment stops mattering once a later snapshot record exists.
  static let walRecheckInterval: Duration = .seconds(60)
  private static let mendInterval: Duration = .seconds(1)

  var hasDamagedValues = false {
    didSet { if !hasDamagedValues { hasMendingFailed = false } }
  }
  var hasDamagedWAL = false
  /// When the WAL was last checked for the sake of a repair.
  var walCheckedAt: Instant?
  private let mayMend: Bool
  private var mendDue = Instant.zero
  private var hasMendingFailed = false
  /// How long a leader waits for a handover, which is enough to try several successors.
  private let handoverTime: Duration
  private var handoverDeadline: Instant?

  init(mayMend: Bool, electionTimeout: Duration) {
    self.mayMend = mayMend
    handoverTime = electionTimeout * 8
  }

  var isDamaged: Bool { hasDamagedValues || hasDamagedWAL }

  /// Whether there is damage that mending does not remove. Mending a value can mend the WAL too.
  var needsRepair: Bool { hasDamagedValues ? hasMendingFailed || !mayMend : hasDamagedWAL }

  /// Whether to begin a ``MendPass`` now.
  mutating func beginsMending(now: Instant) -> Bool {
    guard mayMend, hasDamagedValues, now >= mendDue else { return false }
    mendDue = .never
    return true
  }

  mutating func mendingEnded(left: Int, now: Instant) {
    hasMendingFailed = hasDamagedValues && left > 0
    mendDue = now + Self.mendInterval
  }

  /// Call it once per heartbeat interval.
  mutating func tick(now: Instant) {
    handoverDeadline = needsRepair ? handoverDeadline ?? now + handoverTime : nil
  }

  func departure(isLeader: Bool, now: Instant) -> Departure {
    // A leader that left would interrupt writes for an election timeout.
    guard needsRepair, !isLeader || now >= handoverDeadline ?? .never else { return .wait }
    if hasDamagedWAL { return .leave(.wal) }
    // A value may lie in a WAL segment, and a member cannot return from the standby without its WAL.
    guard let walCheckedAt, now - walCheckedAt < Self.walRecheckInterval else { return .checkWAL }
    return .leave(.values)
  }
}
