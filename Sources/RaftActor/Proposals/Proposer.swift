import ApusBase

/// Hands this member's proposals to the leader, and keeps the ``ProposalLedger`` of them.
///
/// It never sends a proposal late, because only the client server knows whether its caller still
/// waits. A proposal that cannot be sent now, or that was lost, is returned to that server. So are
/// all further proposals of the server, which would otherwise overtake it, until the server has
/// asked to resume. That request arrives behind all of them, so none is left in between.
struct Proposer {
  /// After this many ticks, nobody waits for a proposal any more.
  private let ticksMax: Int
  private var ticks = 0
  /// A leader whose connection broke, until it is heard again. Proposals to it would be lost.
  private var silentLeader: MemberID = 0
  /// The batches up to this number may have been lost with that connection.
  private var doubtedThrough: UInt64 = 0
  private var lastNumber: UInt64 = 0
  private var lastSentAtTick = 0
  /// One bit for each client server whose proposals are being returned.
  private var suspended: UInt = 0
  private var resumeRequests: [UInt64] = []
  private var ledger = ProposalLedger()

  init(ticksMax: Int) { self.ticksMax = ticksMax }

  mutating func propose(
    _ ids: [UInt64], _ payloads: [Bytes], to core: inout RaftCore, _ host: (any RaftHost)?
  ) {
    guard suspended & Self.server(of: ids[0]) == 0, canSend(&core) else {
      return giveBack(ids, host)
    }
    if let reason = submit(ids, payloads, to: &core) { host?.proposalsDropped(ids, reason) }
  }

  mutating func askToResume(id: UInt64) { resumeRequests.append(id) }

  /// Must be called before the entries are applied, so that a server learns of a loss while it
  /// still knows the writes that have overtaken the lost one.
  mutating func committed(_ entries: [Entry], _ host: any RaftHost) {
    giveBack(ledger.committed(entries), host)
  }

  /// A snapshot does not say which proposals it contains.
  mutating func receivedSnapshot() { ledger = ProposalLedger() }

  /// Called after each batch of inputs, once the core's effects have been taken.
  mutating func settle(_ core: inout RaftCore, _ host: any RaftHost) {
    giveBack(ledger.reached(core.applying), host)
    guard !resumeRequests.isEmpty, canSend(&core) else { return }
    for id in exchange(&resumeRequests, with: []) {
      suspended &= ~Self.server(of: id)
      host.proposalsResumed(id: id)
    }
  }

  mutating func tick(_ core: inout RaftCore) {
    ticks += 1
    ledger.forget(before: ticks - ticksMax)
    if isInDoubt(term: core.term) || ticks - lastSentAtTick >= core.configuration.electionTicks / 2
    {
      askForFence(&core)
    }
  }

  mutating func lostConnection(toLeader leader: MemberID) {
    (silentLeader, doubtedThrough) = (leader, lastNumber)
  }

  /// Called after the core has seen the message.
  mutating func heard(_ message: Message, _ core: inout RaftCore) {
    if message.kind == .proposalFence, message.logTerm == core.configuration.session {
      ledger.fenced(number: message.index, at: message.commit, term: message.term)
    }
    guard message.from == silentLeader, message.isFromLeader else { return }
    silentLeader = 0
    askForFence(&core)
  }

  private mutating func giveBack(_ ids: [UInt64], _ host: (any RaftHost)?) {
    guard !ids.isEmpty else { return }
    for id in ids { suspended |= Self.server(of: id) }
    host?.proposalsReturned(ids)
  }

  private static func server(of id: UInt64) -> UInt { 1 << RequestIDGenerator.origin(of: id) }

  private func reaches(_ leader: MemberID) -> Bool { leader != 0 && leader != silentLeader }

  /// Batches that are probably lost are settled first, because newer ones would overtake them.
  private func isInDoubt(term: Term) -> Bool {
    ledger.hasBatch(before: term, orThrough: doubtedThrough)
  }

  /// The core is `inout` only so that it is not copied.
  private func canSend(_ core: inout RaftCore) -> Bool {
    guard reaches(core.leader), !isInDoubt(term: core.term) else { return false }
    return core.role != .leader || core.transferee == 0 && core.memberSlot(core.id) != nil
  }

  /// - Returns: the reason if the proposals were refused.
  private mutating func submit(_ ids: [UInt64], _ payloads: [Bytes], to core: inout RaftCore)
    -> RaftCore.DropReason?
  {
    guard !core.followsExtendedLeader else {
      forwardNumbered(ids, payloads, &core)
      return nil
    }
    switch core.propose(payloads) {
    case .appended: record(ids[...], payloads[...], term: core.term)
    // Such a leader passes proposals on when it is deposed, so their loss can never be proved.
    case .forwarded: break
    case .dropped(let reason): return reason
    }
    return nil
  }

  private mutating func forwardNumbered(
    _ ids: [UInt64], _ payloads: [Bytes], _ core: inout RaftCore
  ) {
    var start = 0
    while start < payloads.count {
      let end = core.configuration.endOfMessage(start..<payloads.count) { payloads[$0].count }
      record(ids[start..<end], payloads[start..<end], term: core.term)
      core.forward(payloads[start..<end], number: lastNumber)
      start = end
    }
  }

  private mutating func record(_ ids: ArraySlice<UInt64>, _ payloads: ArraySlice<Bytes>, term: Term)
  {
    lastNumber += 1
    lastSentAtTick = ticks
    ledger.add(.init(term: term, number: lastNumber, tick: ticks, ids: ids, payloads: payloads))
  }

  private mutating func askForFence(_ core: inout RaftCore) {
    guard !ledger.isEmpty, core.followsExtendedLeader, reaches(core.leader) else { return }
    lastNumber += 1
    lastSentAtTick = ticks
    core.forward([], number: lastNumber)
  }
}
