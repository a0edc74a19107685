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

  /// Called before a follower responds to its leader.
  mutating func introduceToLeader() {
    guard isNew, let payload = takeIntroduction() else { return }
    if !exchange(&hasMetLeader, with: true) {
      // A leader on a slow disk needs responses at once. So they wait only if the WAL would still look
      // like that of an emptied founder (`WALRecovered.isAtFounding`).
      isSyncingFirstLeader = term > durableTerm || vote == id
    }
    send(Message(kind: .proposal, to: leader, entries: [Entry(term: 0, index: 0, data: payload)]))
  }

  /// Called before a leader counts its own sync. Its first entry does the work of the mark.
  mutating func introduceAsLeader() {
    guard isNew, members.count > 1, log.term(at: durable) == term, let payload = takeIntroduction()
    else { return }
    appendToLog(kind: .normal, data: payload)
  }

  private mutating func takeIntroduction() -> Bytes? {
    exchange(&introducedTerm, with: term) == term ? nil : configuration.introduction
  }
}
