import ApusBase

// Which entries are kept once they are in the store. Only slow followers need them.

extension RaftCore {
  /// The last entry that is too old by count. A follower that is catching up keeps its entries from
  /// expiring, or under load it would need the next snapshot when the last one has arrived.
  ///
  /// - Parameter byCount: the last entry beyond `--snapshot-catchup-entries`.
  func lastExpired(byCount: LogIndex) -> LogIndex {
    followers.compactMap(\.resumesAfter).reduce(byCount, min)
  }

  /// The entry up to which the log in memory can go.
  ///
  /// - Parameters:
  ///   - stored: the last entry that the store's file holds; not below the base.
  ///   - expired: see ``lastExpired(byCount:)``.
  func lastUnneeded(stored: LogIndex, expired: LogIndex) -> LogIndex {
    max(min(expired, stored), log.base(keeping: configuration.retainedBytes, through: stored))
  }

  /// The WAL should keep the entries after this one, for followers that are catching up.
  var walNeededAfter: LogIndex? {
    followers.filter(\.isCatchingUp).compactMap(\.resumesAfter).min()
  }

  /// Whether a member with an empty log would be sent entries rather than a snapshot.
  var canSendWholeLog: Bool { log.droppedTerms.term(at: 0) != nil }

  /// Makes members with an empty log start from a snapshot. Other followers are not affected.
  mutating func withholdFirstEntry() {
    if canSendWholeLog, applied > 0 { compact(through: 1, readableAfter: 1) }
  }

  private var followers: [Progress] { role == .leader ? members.filter { $0.id != id } : [] }
}
