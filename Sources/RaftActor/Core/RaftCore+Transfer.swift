public import ApusBase

extension RaftCore {
  /// The context of a `timeoutNow` that an operator has asked for. etcd neither sets nor reads that
  /// field (`stepFollower` in raft.go), so its transfers count as automatic.
  private static let operatorTransfer: Bytes = [1]
  /// The successor finishes the sync that it has begun, syncs the rest of the log, and then its vote.
  private static let syncsPerTransfer = 3
  /// Limits how long a transfer suspends writes, and how long a member's absence is held against it.
  private static let lagTimeoutsMax = 2

  /// The member that the leadership is being transferred to, or 0.
  public var transferee: MemberID { transfer?.to ?? 0 }

  /// Hands the leadership to `member` once it has the whole log. Until then proposals are dropped. A
  /// follower passes the request on to the leader.
  ///
  /// The transfer is given up after an election timeout plus the time that its syncs would take at the
  /// quorum's pace. The successor's own pace does not count, because its disk may hang.
  ///
  /// If the remaining quorum needs a voter whose syncs exceed the election timeout, writes wait for
  /// up to three of those syncs, and longer if the new leader steps down. With syncs of over 0.5 s,
  /// a stop can pause writes for one sync longer than on etcd.
  public mutating func transferLeader(to member: MemberID, byOperator: Bool = false) {
    guard role == .leader else {
      if role == .follower && leader != 0 {
        send(Message(kind: .transferLeader, to: leader, from: member, term: term))
      }
      return
    }
    if transferee == member, byOperator { transfer?.byOperator = true }
    guard isVoter(member), transferee != member else { return }
    transfer = nil
    if member == id, byOperator { chosenTerm = term }
    guard member != id, let slot = memberSlot(member) else { return }
    let lags = members.filter { !$0.isLearner }.map(\.lag.ticks).sorted()
    let syncTicks = Self.syncsPerTransfer * lags[Quorum.size(voters: lags.count) - 1]
    electionElapsed = 0
    transfer = (member, byOperator, ticksLeft: configuration.electionTicks + syncTicks)
    if members[slot].match == log.lastIndex {
      sendTimeoutNow()
    } else {
      members[slot].appendDue = true
    }
  }

  mutating func tickTransfer() {
    transfer?.ticksLeft -= 1
    if transfer?.ticksLeft == 0 { transfer = nil }
    let (lastIndex, ticksMax) = (log.lastIndex, Self.lagTimeoutsMax * configuration.electionTicks)
    for slot in members.indices {
      members[slot].lag.tick(match: members[slot].match, lastIndex: lastIndex, ticksMax: ticksMax)
    }
  }

  /// Called before a quorum check. A successor that has the whole log is silent while it syncs its vote.
  mutating func abandonTransferToSilentMember() {
    guard let slot = memberSlot(transferee) else { return }
    if !members[slot].recentActive, members[slot].match < log.lastIndex { transfer = nil }
  }

  mutating func sendTimeoutNow() {
    let context = transfer?.byOperator == true ? Self.operatorTransfer : []
    send(Message(kind: .timeoutNow, to: transferee, term: term, context: context))
  }

  /// Right after a membership change, such as its own promotion, a member cannot campaign yet. The
  /// leader may not ask again, so the request is kept for part of the time that the leader waits.
  mutating func onTimeoutNow(_ message: Message) {
    takeover = (
      log.lastIndex, byOperator: message.context == Self.operatorTransfer,
      ticksLeft: max(1, configuration.electionTicks / 2)
    )
    takeOverIfAsked()
  }

  mutating func takeOverIfAsked() {
    // A new entry shows that the leader has given the transfer up.
    guard let takeover, takeover.lastIndex == log.lastIndex, role == .follower, canCampaign else {
      return
    }
    noteLoss(.handover(to: id, byOperator: takeover.byOperator))
    becomeCandidate(isTransfer: true)
    if takeover.byOperator { chosenTerm = term }
  }
}
