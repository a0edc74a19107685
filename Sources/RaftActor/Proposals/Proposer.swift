import ApusBase
import ApusScheduling

/// Gets this member's proposals into the log. It holds them while there is no leader, and keeps
/// the ``ProposalLedger`` of those that it has handed to one.
struct Proposer {
  /// Proposals that were never handed to a leader and will not be.
  typealias Dropped = (ids: [UInt64], reason: RaftCore.DropReason)

  /// After this many ticks, nobody waits for a proposal any more.
  private let ticksMax: Int
  private var ticks = 0
  /// Proposals that wait for a leader, oldest first.
  private var parked: [(ids: [UInt64], payloads: [Bytes], tick: Int)] = []
  private var parkedBytes = 0
  /// A leader whose connection broke, until it is heard again. Proposals to it would be lost.
  private var silentLeader: MemberID = 0
  private var lastNumber: UInt64 = 0
  private var lastSentAtTick = 0
  var ledger = ProposalLedger()
  /// For the owner to take.
  var dropped: [Dropped] = []

  init(ticksMax: Int) { self.ticksMax = ticksMax }

  mutating func propose(
    _ ids: [UInt64], _ payloads: [Bytes], to core: inout RaftCore, since tick: Int? = nil
  ) {
    guard let reason = submit(ids, payloads, to: &core) else { return }
    let bytes = payloads.reduce(0) { $0 + $1.count }
    guard reason != .overloaded, parkedBytes + bytes <= Limits.parkedProposalBytesMax else {
      return dropped.append((ids, reason))
    }
    parked.append((ids, payloads, tick ?? ticks))
    parkedBytes += bytes
  }

  mutating func tick(_ core: inout RaftCore) {
    ticks += 1
    ledger.forget(before: ticks - ticksMax)
    while let first = parked.first, first.tick < ticks - ticksMax {
      parkedBytes -= first.payloads.reduce(0) { $0 + $1.count }
      dropped.append((first.ids, .noLeader))
      parked.removeFirst()
    }
    if ticks - lastSentAtTick >= core.configuration.electionTicks / 2 { resendNewest(&core) }
    proposeParked(to: &core)
  }

  mutating func lostConnection(toLeader leader: MemberID) { silentLeader = leader }

  /// Called after the core has seen the message.
  mutating func heard(_ message: Message, _ core: inout RaftCore) {
    guard message.from == silentLeader, message.isFromLeader else { return }
    silentLeader = 0
    resendNewest(&core)
    proposeParked(to: &core)
  }

  mutating func proposeParked(to core: inout RaftCore) {
    guard !parked.isEmpty, reaches(core.leader) else { return }
    let waiting = parked
    (parked, parkedBytes) = ([], 0)
    for (ids, payloads, tick) in waiting { propose(ids, payloads, to: &core, since: tick) }
  }

  private func reaches(_ leader: MemberID) -> Bool { leader != 0 && leader != silentLeader }

  /// - Returns: the reason if no leader has taken the proposals.
  private mutating func submit(_ ids: [UInt64], _ payloads: [Bytes], to core: inout RaftCore)
    -> RaftCore.DropReason?
  {
    guard reaches(core.leader) else { return .noLeader }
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
    var (start, bytes) = (0, 0)
    for last in payloads.indices {
      bytes += payloads[last].count + RaftLog.entryOverhead
      guard bytes >= core.configuration.maxMessageBytes || last == payloads.count - 1 else {
        continue
      }
      record(ids[start...last], payloads[start...last], term: core.term)
      core.forward(payloads[start...last], number: lastNumber)
      (start, bytes) = (last + 1, 0)
    }
  }

  private mutating func record(_ ids: ArraySlice<UInt64>, _ payloads: ArraySlice<Bytes>, term: Term)
  {
    lastNumber += 1
    lastSentAtTick = ticks
    ledger.add(.init(term: term, number: lastNumber, tick: ticks, ids: ids, payloads: payloads))
  }

  /// No later batch can reveal that the newest one was lost, so it is sent again, like TCP's tail
  /// loss probe (RFC 8985). Once it is committed, the fate of all earlier ones is known as well.
  private mutating func resendNewest(_ core: inout RaftCore) {
    guard let batch = ledger.newest, batch.term == core.term, core.followsExtendedLeader,
      reaches(core.leader)
    else { return }
    lastSentAtTick = ticks
    core.forward(batch.payloads, number: batch.number)
  }
}
