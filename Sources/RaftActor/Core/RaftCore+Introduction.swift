import ApusBase

// Peers refuse an emptied founder only if the cluster has recorded that it has run. So a new founder
// proposes that record ahead of its responses to each leader, and the first writes that it acknowledges
// are committed together with it. An ordinary proposal would come too late, especially after a change
// of leader.
//
// Until it has an entry of a leader, only ``HardState/hasMetLeader`` tells such a founder from an
// emptied one.

extension RaftCore {
  /// The cluster has recorded that this member has run. It then has entries of a leader, which precede
  /// the next hard state in the WAL.
  public mutating func published() {
    (isNew, hasMetLeader, isSyncingFirstLeader) = (false, false, false)
  }

  /// Called when this member hears from a leader, or becomes the leader of others.
  mutating func meetLeader() {
    guard isNew, configuration.introduction != nil else { return }
    if !exchange(&hasMetLeader, with: true) {
      // Otherwise the durable term and vote already pass the check (`WALRecovered.isAtFounding`), and
      // a leader on a slow disk may need this member's responses at once.
      isSyncingFirstLeader = term > durableTerm || vote == id
    }
    guard role != .leader, let payload = takeIntroduction() else { return }
    send(Message(kind: .proposal, to: leader, entries: [Entry(term: 0, index: 0, data: payload)]))
  }

  /// Called before a leader counts its own sync.
  mutating func introduceAsLeader() {
    guard hasMetLeader, !isSyncingFirstLeader, let payload = takeIntroduction() else { return }
    appendToLog(kind: .normal, data: payload)
  }

  private mutating func takeIntroduction() -> Bytes? {
    exchange(&introducedTerm, with: term) == term ? nil : configuration.introduction
  }
}
