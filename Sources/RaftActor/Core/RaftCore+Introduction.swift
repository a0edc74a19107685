public import ApusBase

extension RaftCore {
  /// The two payloads with which a founder can introduce itself (see ``Publication``).
  public struct Introduction: Sendable {
    let plain: Bytes
    /// Does not get the founder refused if its WAL holds only its vote for itself.
    let provisional: Bytes

    public init(plain: Bytes, provisional: Bytes) {
      (self.plain, self.provisional) = (plain, provisional)
    }
  }

  /// The cluster has recorded that this member has run.
  public mutating func published() { publication.complete() }

  /// Called before a follower responds to its leader.
  mutating func introduceToLeader() {
    guard publication.beginIntroduction(in: term), let payload = configuration.introduction?.plain
    else { return }
    // A leader on a slow disk needs responses at once. So they wait only if the WAL would still look
    // like that of an emptied founder (`WALRecovered.isAtFounding`).
    publication.setMark(awaitingSync: term > durableTerm || vote == id)
    send(Message(kind: .proposal, to: leader, entries: [Entry(term: 0, index: 0, data: payload)]))
  }

  /// Called after a leader has appended its first entry, so that no write precedes its introduction.
  ///
  /// The followers can commit that entry before it is durable here. Unless an entry of some leader is,
  /// a crash then leaves a WAL like that of an emptied founder that has campaigned.
  mutating func introduceAsLeader() {
    guard members.count > 1, publication.beginIntroduction(in: term),
      let introduction = configuration.introduction
    else { return }
    let isFirst = log.term(at: durable) ?? 0 <= Term.founding
    appendToLog(kind: .normal, data: isFirst ? introduction.provisional : introduction.plain)
  }
}
