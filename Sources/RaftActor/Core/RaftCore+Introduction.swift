public import ApusBase

/// The entry by which the cluster first records that a member has run.
///
/// Peers refuse an emptied member only if they have applied such an entry. So a new member proposes it
/// ahead of its responses to each leader, and the first writes that it acknowledges are committed
/// together with it. An ordinary proposal would come too late, especially after a change of leader.
public struct Introduction: Sendable {
  let payload: Bytes
  /// A learner waits for its first acknowledgement, which no quorum counts. Until then it has nothing to
  /// forget, so it may start again with an empty directory, for example on a larger disk.
  let isOfLearner: Bool
  /// The last term in which it was proposed.
  fileprivate var term: Term = 0

  public init(payload: Bytes, isOfLearner: Bool) {
    (self.payload, self.isOfLearner) = (payload, isOfLearner)
  }
}

extension RaftCore {
  /// Proposes the introduction to the present leader, unless this member has done so in this term.
  mutating func introduce() {
    guard let pending = introduction, pending.term != term else { return }
    introduction?.term = term
    guard role != .leader else { return appendToLog(kind: .normal, data: pending.payload) }
    let proposal = Message(
      kind: .proposal, to: leader, from: id,
      entries: [Entry(term: 0, index: 0, data: pending.payload)])
    // A founder that forgot the term in a crash would look emptied, and would be refused.
    if term > durableTerm { outAfterSync.append(proposal) } else { outNow.append(proposal) }
  }

  /// The cluster has recorded that this member has run.
  public mutating func published() { introduction = nil }
}
