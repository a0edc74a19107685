package import ApusBase
package import RaftActor

/// Keeps members that have committed different entries from acting on each other. It does no I/O.
///
/// Raft would take their logs for one, and append to or overwrite the only copy of one history. Two
/// histories begin with the restart of some member. So after its start, a member holds back the first
/// messages of each peer until it has compared their lineages.
package struct HistoryGuard: Sendable {
  package enum Finding: Equatable, Sendable {
    /// No conflict is known. These messages were held back, and may go to Raft.
    case passes([Message])
    /// The peer is ignored.
    case conflict(isNew: Bool)
    /// The cluster has gone on with another history. This member must stop, and keep its files.
    case leftBehind
  }

  private enum Standing {
    case held([Message], untilTick: Int)
    case cleared
    case foreign
  }

  private let electionTicks: Int
  /// A member that has never followed a leader has nothing to protect.
  private let holdsMessages: Bool
  /// What the WAL showed to be committed at the start. The store may take a while to get there.
  private let atStart: Lineage
  private var peers: [MemberID: Standing] = [:]
  private var due: Set<MemberID> = []
  private var asked: Set<MemberID> = []
  /// While there is no leader: the commit index of each peer that is further along this history.
  private var ahead: [MemberID: LogIndex] = [:]
  private var leader: MemberID = 0
  private var ticks = 0

  package init(committed: Lineage, electionTicks: Int) {
    atStart = committed
    holdsMessages = committed.term > Term.founding
    self.electionTicks = electionTicks
  }

  package var foreignPeers: [MemberID] { peers.keys.filter(isForeign).sorted() }

  /// The longest history that this member knows to be committed.
  package func own(applied: Lineage) -> Lineage {
    applied.index < atStart.index ? atStart : applied
  }

  /// Whether the message may go to Raft now.
  package mutating func admits(_ message: Message) -> Bool {
    switch peers[message.from] {
    case .cleared: return !isOutdatedCandidacy(message)
    case .foreign: return false
    case .held(let messages, let tick):
      peers[message.from] = .held(messages + [message], untilTick: tick)
      return false
    case nil:
      guard holdsMessages else { return true }
      peers[message.from] = .held([message], untilTick: ticks + electionTicks)
      due.insert(message.from)
      return false
    }
  }

  /// The peer may have been restarted with other data.
  package mutating func connected(_ peer: MemberID) { due.insert(peer) }

  /// - Returns: the messages of peers that take too long to respond. A link that works in only one
  ///   direction must not stop Raft, which makes a weaker check of its own.
  package mutating func tick(leader: MemberID) -> [Message] {
    ticks += 1
    if leader != self.leader, peers[leader] != nil { due.insert(leader) }
    self.leader = leader
    if leader != 0 { ahead = [:] }
    if ticks.isMultiple(of: electionTicks) { due.formUnion(foreignPeers + ahead.keys) }
    return peers.keys.sorted().flatMap { peer -> [Message] in
      guard case .held(_, let tick) = peers[peer], ticks >= tick else { return [] }
      return clear(peer)
    }
  }

  /// The peers to ask for their ``HistoryReport``. Each needs one call of ``answered(_:_:applied:)``.
  package mutating func takeQuestions() -> [MemberID] {
    guard !due.isEmpty else { return [] }
    let peers = due.subtracting(asked)
    due.subtract(peers)
    asked.formUnion(peers)
    return peers.sorted()
  }

  /// - Parameter report: nil if the peer has sent none.
  package mutating func answered(
    _ peer: MemberID, _ report: HistoryReport?, applied: Lineage
  ) -> Finding {
    asked.remove(peer)
    ahead[peer] = nil
    let wasForeign = isForeign(peer)
    guard let report, report.id == peer else {
      return wasForeign ? .conflict(isNew: false) : .passes(clear(peer))
    }
    let own = own(applied: applied)
    let coverage = report.lineage.coverage(of: own)
    if coverage == .complete, report.lineage.index > own.index {
      ahead[peer] = report.lineage.index
    }
    guard coverage == .conflict else { return .passes(clear(peer)) }
    peers[peer] = .foreign
    let hasOwnLeader = leader != 0 && !isForeign(leader)
    return report.leader == peer && !hasOwnLeader ? .leftBehind : .conflict(isNew: !wasForeign)
  }

  private func isForeign(_ peer: MemberID) -> Bool {
    if case .foreign = peers[peer] { true } else { false }
  }

  /// A candidate that lacks a committed entry can win only if a majority has gone back in time (Raft,
  /// section 5.4). Ignoring it lets the complete member lead, and bring the others up to date.
  private func isOutdatedCandidacy(_ message: Message) -> Bool {
    (message.kind == .vote || message.kind == .preVote)
      && ahead.values.contains { message.index < $0 }
  }

  private mutating func clear(_ peer: MemberID) -> [Message] {
    guard case .held(let messages, _) = peers.updateValue(.cleared, forKey: peer) else { return [] }
    return messages.filter { !isOutdatedCandidacy($0) }
  }
}
