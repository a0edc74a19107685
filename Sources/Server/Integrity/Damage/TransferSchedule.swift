import ApusBase

/// When a member that should not lead transfers its leadership, and to whom.
///
/// The successor may be damaged too and hand it back, and each transfer interrupts writes. So the
/// voters are tried in turn, at growing intervals.
struct TransferSchedule {
  private static let doublingsMax = 6

  private let electionTicks: Int
  private(set) var attempts = 0
  private var ticksLeft = 0

  init(electionTicks: Int) { self.electionTicks = electionTicks }

  mutating func reset() { (attempts, ticksLeft) = (0, 0) }

  /// - Parameter voters: those that could take over; none if this member does not lead.
  mutating func tick(among voters: [MemberID]) -> MemberID? {
    ticksLeft = max(0, ticksLeft - 1)
    guard ticksLeft == 0, !voters.isEmpty else { return nil }
    defer { attempts += 1 }
    ticksLeft = electionTicks << min(attempts + 1, Self.doublingsMax)
    return voters[attempts % voters.count]
  }
}
