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
  public mutating func published() { (isNew, hasMetLeader) = (false, false) }

  /// Whether a crash would now leave a WAL that looks like that of an emptied founder
  /// (`WALRecovered.isAtFounding`), so that the member must not announce itself yet.
  var isSyncingFirstLeader: Bool {
    hasMetLeader && !hasDurablyMetLeader && (term > durableTerm || vote == id)
  }

  /// Called when this member hears from a leader, or becomes one.
  mutating func meetLeader() {
    guard isNew, configuration.introduction != nil else { return }
    hasMetLeader = true
    guard role != .leader, let payload = takeIntroduction() else { return }
    send(Message(kind: .proposal, to: leader, entries: [Entry(term: 0, index: 0, data: payload)]))
  }

  /// Called before a leader counts its own sync.
  mutating func introduceAsLeader() {
    guard isNew, members.count > 1, !isSyncingFirstLeader, let payload = takeIntroduction() else {
      return
    }
    appendToLog(kind: .normal, data: payload)
  }

  private mutating func takeIntroduction() -> Bytes? {
    exchange(&introducedTerm, with: term) == term ? nil : configuration.introduction
  }
}
