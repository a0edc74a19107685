public import ApusBase

// Peers refuse an emptied founder only if the cluster has recorded that it has run. So a new founder
// proposes that record ahead of its responses to each leader, and the first writes that it acknowledges
// are committed together with it. An ordinary proposal would come too late, especially after a change
// of leader.
//
// Until it has an entry of a leader, its log looks like an emptied founder's. A follower is then
// admitted by ``HardState/hasMetLeader``, and a first leader by its vote and a provisional listing.

extension RaftCore {
  /// The two payloads with which a founder can introduce itself.
  public struct Introduction: Sendable {
    let plain: Bytes
    /// Does not get the founder refused if its WAL holds only its vote for itself.
    let provisional: Bytes

    public init(plain: Bytes, provisional: Bytes) {
      (self.plain, self.provisional) = (plain, provisional)
    }
  }

  /// The cluster has recorded that this member has run. It then has entries of a leader, which precede
  /// the next hard state in the WAL.
  public mutating func published() {
    (isNew, hasMetLeader, isSyncingFirstLeader) = (false, false, false)
  }

  /// Called before a follower responds to its leader.
  mutating func introduceToLeader() {
    guard isNew, let payload = takeIntroduction()?.plain else { return }
    if !exchange(&hasMetLeader, with: true) {
      // A leader on a slow disk needs responses at once. So they wait only if the WAL would still look
      // like that of an emptied founder (`WALRecovered.isAtFounding`).
      isSyncingFirstLeader = term > durableTerm || vote == id
    }
    send(Message(kind: .proposal, to: leader, entries: [Entry(term: 0, index: 0, data: payload)]))
  }

  /// Called after a leader has appended its first entry, so that no write precedes its introduction.
  ///
  /// The followers can commit that entry before it is durable here. Unless an entry of some leader is,
  /// a crash then leaves a WAL like that of an emptied founder that has campaigned.
  mutating func introduceAsLeader() {
    guard isNew, members.count > 1, let introduction = takeIntroduction() else { return }
    let isFirst = log.term(at: durable) ?? 0 <= Term.founding
    appendToLog(kind: .normal, data: isFirst ? introduction.provisional : introduction.plain)
  }

  private mutating func takeIntroduction() -> Introduction? {
    exchange(&introducedTerm, with: term) == term ? nil : configuration.introduction
  }
}
