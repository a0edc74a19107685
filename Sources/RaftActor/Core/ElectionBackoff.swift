import ApusBase

/// Doubles a candidate's timeout after each round without a winner, because the voters may need longer
/// than that timeout to sync their votes.
///
/// A round counts only if a quorum was heard, however late. More time would not help a member that is
/// cut off, and would delay the election when the others return.
struct ElectionBackoff: Sendable {
  private static let factorMax = 64

  private(set) var factor = 1
  private var participants: Set<MemberID> = []
  /// A candidate has become a voter by entries that this member lacks, and may need its vote. So this
  /// member must not keep raising the term while it cannot win, even with `--pre-vote=false`.
  var needsPreVotes = false

  mutating func heard(_ voter: MemberID) { participants.insert(voter) }

  mutating func beginRound(voters: Int) {
    guard participants.count + 1 >= Quorum.size(voters: voters) else { return }
    factor = min(factor * 2, Self.factorMax)
    participants = []
  }
}
