import ApusBase

// Which entries stay in memory once they are in the store: they are of use to slow members alone.

extension RaftCore {
  /// Kept by every member, since it may be the next leader.
  static let retainedBytes = 16 << 20
  /// Kept by a leader for a member that lacks them.
  static let retainedBytesMax = 256 << 20

  /// The entry up to which the log in memory can go.
  ///
  /// - Parameters:
  ///   - stored: the last entry that the store's file holds; not below the base.
  ///   - expired: the last entry that is too old by count (`--snapshot-catchup-entries`). A member that is catching up
  ///     holds these, too: under load it would else need the next snapshot when the last has arrived.
  func lastUnneeded(stored: LogIndex, expired: LogIndex) -> LogIndex {
    var byCount = min(expired, stored)
    var byBytes = log.base(keeping: Self.retainedBytes, through: stored)
    for member in members where role == .leader && member.id != id {
      byCount = min(byCount, member.resumesAfter ?? .max)
      byBytes = min(byBytes, member.match)
    }
    return max(byCount, byBytes, log.base(keeping: Self.retainedBytesMax, through: stored))
  }
}
