import ApusBase

// Peers refuse an emptied founder only if the cluster has recorded that it has run. So a new founder
// proposes that record ahead of its responses to each leader, and the first writes that it acknowledges
// are committed together with it. An ordinary proposal would come too late, especially after a change
// of leader.
//
// The record must not be committed while the founder's own WAL still looks like that of an emptied one,
// which has no entry of a leader, and has only voted for itself (`WALRecovered.isAtFounding`).

extension RaftCore {
  /// The cluster has recorded that this member has run.
  public mutating func published() { isNew = false }

  /// Called before a follower responds to its leader.
  mutating func introduceToLeader() {
    guard isNew, vote != id || log.lastTerm > Term.founding, let payload = takeIntroduction() else {
      return
    }
    let proposal = Message(
      kind: .proposal, to: leader, from: id, entries: [Entry(term: 0, index: 0, data: payload)])
    if term > durableTerm || vote == id {
      outAfterSync.append(proposal)
    } else {
      outNow.append(proposal)
    }
  }

  /// Called before a leader counts its own sync.
  mutating func introduceAsLeader() {
    guard isNew, members.count > 1, log.term(at: durable) == term, let payload = takeIntroduction()
    else { return }
    appendToLog(kind: .normal, data: payload)
  }

  /// A vote for itself makes a founder without a leader's entry look emptied. That must not happen once
  /// it may be listed, and a lone vote in the first election would delay its introduction. In all other
  /// cases the vote is welcome, because it subjects a founder that really was emptied to the check again.
  var needsPreVotesAsFounder: Bool {
    isNew && log.lastTerm == Term.founding && (mayBeIntroduced || term == Term.founding)
  }

  private mutating func takeIntroduction() -> Bytes? {
    guard let payload = configuration.introduction, introducedTerm != term else { return nil }
    (introducedTerm, mayBeIntroduced) = (term, true)
    return payload
  }
}
