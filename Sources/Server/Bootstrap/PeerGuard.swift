import ApusAutopilot
package import ApusBase
import ApusConfiguration
import ApusDataDirectory
package import ApusIntegrity
import ApusObservability
package import ApusPeerTransport
package import RaftActor
package import StoreActor
import Synchronization

/// Filters the messages from the peer transport to Raft, and drops those of strangers: peers with the
/// same cluster ID but another history (see ``Kinship`` and ``Founding``).
///
/// Raft would take a stranger's log for its own, and overwrite the only copy of one history. Two
/// histories begin with the start of some member. So each peer is examined when it connects, and its
/// first messages wait for the result.
package actor PeerGuard: ProtocolActor, KinSource {
  enum Standing { case unreachable, kin, stranger }

  private enum Examination {
    case running
    /// The peer may have changed since the running examination began, so another must follow.
    case outdated
  }

  private struct Peer {
    /// Nil until the first examination has ended or timed out.
    var standing: Standing?
    /// The messages that wait for that.
    var held: [Message] = []
    var examination: Examination?
    /// Its response to the latest examination, if there was one.
    var state: PeerState?
    /// Unlike `state`, this is kept while the peer does not respond.
    var runsApus = false
    /// The latest request of a process that is not in this member's list.
    var call: (urls: [String], at: Instant)?
  }

  /// Limits what unauthenticated requests can make this member remember and dial.
  private static let callersMax = 32

  package nonisolated let runtime: any ProtocolRuntime
  package nonisolated let removals: RemovalJudge
  private let host: any PeerGuardHost
  private let start: StartingPoint
  private var founding: Founding?
  private var known: [MemberID: Peer] = [:] {
    didSet { kin.withLock { [ids = ids(.kin)] in $0 = ids } }
  }
  /// Lets most messages pass without entering the actor, which costs as much as decoding them.
  private nonisolated let kin = Mutex<[MemberID]>([])

  package init(_ start: StartingPoint, host: any PeerGuardHost, runtime: any ProtocolRuntime) {
    self.runtime = runtime
    self.host = host
    self.start = start
    founding = start.founding
    removals = RemovalJudge(start, host: host, runtime: runtime)
  }

  package func run() async throws {
    var previousLeader: MemberID = 0
    while true {
      try await runtime.sleep(for: host.configuration.electionTimeout)
      let leader = host.raft.leader
      review(leader: leader, isNew: leader != exchange(&previousLeader, with: leader))
    }
  }

  /// Forgets peers that are gone, and examines those whose standing may have changed.
  private func review(leader: MemberID, isNew: Bool) {
    let memory = host.configuration.surveyTimeout * 2
    removals.assumeIsolated { $0.forgetReports(olderThan: memory) }
    for (id, peer) in known.sorted(by: { $0.key < $1.key }) {
      if let call = peer.call, runtime.now - call.at >= memory { known[id]?.call = nil }
      guard let standing = peer.standing else { continue }
      if urls(of: id).isEmpty {
        known[id] = peer.examination.map { Peer(examination: $0) }
      } else if standing != .kin || leader == 0 || id == leader && isNew {
        examineUnlessRunning(id)
      }
    }
    host.metrics.historiesDiffer.set(!ids(.stranger).isEmpty)
  }

  // MARK: - From the rest of the member

  /// Returns the messages that may go to Raft now. Call it on the actor's executor.
  package nonisolated func pass(_ messages: [Message]) -> [Message] {
    let areRoutine = kin.withLock { kin in
      messages.allSatisfy { kin.contains($0.from) && !$0.asksForVote }
    }
    return areRoutine ? messages : assumeIsolated { own in messages.filter { own.admits($0) } }
  }

  /// Whether a snapshot from the leader may replace the store.
  package func admits(snapshot: Lineage, from leader: MemberID) async throws -> Bool {
    guard known[leader]?.standing != .stranger else { return false }
    let own = committed
    switch kinship.copy.agreement(with: snapshot) {
    case .conflict: try host.stop(for: recordContradiction(by: leader))
    case .unknown where own.term > Term.founding:
      try await host.keepStore(through: own.index, before: snapshot.index)
    case .unknown, .complete, .behind: break
    }
    return known[leader]?.standing != .stranger
  }

  /// A process that is not a member has sent a Raft request, which it repeats.
  package func called(by peer: MemberID, at urls: [String], isOfOtherCluster: Bool) {
    guard
      known[peer]?.call != nil || known.values.count(where: { $0.call != nil }) < Self.callersMax,
      !isOfOtherCluster || host.configuration.membership == .auto
    else { return }
    known[peer, default: Peer()].call = (urls, runtime.now)
    if known[peer]?.standing ?? .unreachable == .unreachable { examineUnlessRunning(peer) }
  }

  /// Must be called at once, because a founder now introduces itself to that leader.
  package func foundLeader() {
    founding?.foundLeader()
    removals.assumeIsolated { $0.foundLeader() }
  }

  func willPublish() { founding?.announce() }

  package func peers() -> [MemberRecord] {
    host.store.membership.members.filter { peer in
      peer.id != host.owner.nodeID && known[peer.id]?.standing != .stranger
        && !removals.assumeIsolated { $0.isReporting(peer.id) }
    }
  }

  package var allPeersRunApus: Bool { peers().allSatisfy { known[$0.id]?.runsApus == true } }

  package var report: HistoryReport {
    var report = HistoryReport(
      owner: host.owner, leader: host.raft.leader, lineage: committed,
      sizeBytes: host.store.sizeInUseBytes)
    report.isIntact = host.metrics.isDamaged.value == 0
    return report
  }

  /// This peer speaks for a quorum that contradicts the member, which must stop with the result.
  package func recordContradiction(by peer: MemberID) -> Damage {
    let members = known[peer]?.state?.members ?? host.store.membership.members
    let others = members.filter { $0.id != host.owner.nodeID }.flatMap(\.peerURLs)
    host.save(Contradiction(term: host.raft.term, peerURLs: Set(others + urls(of: peer)).sorted()))
    return .otherHistory
  }

  // MARK: - Messages

  private func admits(_ message: Message) -> Bool {
    guard let standing = known[message.from]?.standing else {
      hold(message)
      return false
    }
    guard standing != .stranger else { return false }
    if standing == .unreachable, start.contradiction != nil, kinship.copy.contradiction != nil {
      return false
    }
    guard message.asksForVote else { return true }
    // This founder may have voted in an earlier run, which only the candidate could tell it.
    if isFounding, standing == .unreachable, message.logTerm > Term.founding { return false }
    // A candidate that lacks a committed entry can win only if a majority has gone back in time (Raft,
    // section 5.4). Ignoring it lets the complete member lead, and bring the others up to date.
    return !host.store.membership.confState.voters.contains { voter in
      guard let peer = known[voter], peer.standing == .kin,
        let theirs = peer.state?.history?.lineage
      else { return false }
      return theirs.index > max(message.index, committed.index)
        && theirs.coverage(of: committed) == .complete
    }
  }

  /// Holds a peer's first messages, but not for long. A link that works in only one direction must
  /// not stop Raft, which has a weaker check of its own.
  private func hold(_ message: Message) {
    let peer = message.from
    known[peer, default: Peer()].held.append(message)
    guard known[peer]?.held.count == 1 else { return }
    examineUnlessRunning(peer)
    let limit = isFounding ? host.configuration.requestTimeout : host.configuration.electionTimeout
    runtime.spawn {
      try await self.runtime.sleep(for: limit)
      await self.settle(peer, as: nil)
    }
  }

  /// - Parameter standing: nil if nothing new is known.
  private func settle(_ id: MemberID, as standing: Standing?) {
    var peer = known[id] ?? Peer()
    peer.standing = standing ?? peer.standing ?? .unreachable
    let held = exchange(&peer.held, with: [])
    known[id] = peer
    let messages = pass(held)
    if !messages.isEmpty { host.send(.messages(messages)) }
  }

  // MARK: - Examining a peer

  /// Must be called for each new connection, because the peer may have restarted with other data.
  package func examine(_ peer: MemberID) {
    let isRunning = known[peer]?.examination != nil
    known[peer, default: Peer()].examination = .outdated
    if !isRunning { runtime.spawn { try await self.examineUntilCurrent(peer) } }
  }

  private func examineUnlessRunning(_ peer: MemberID) {
    if known[peer]?.examination == nil { examine(peer) }
  }

  private func examineUntilCurrent(_ peer: MemberID) async throws {
    while known[peer]?.examination == .outdated {
      known[peer]?.examination = .running
      var standing = try await standing(of: peer)
      // Founders start together, so a peer may not know its members yet.
      for _ in 0..<4 where standing == nil && isFounding {
        try await runtime.sleep(for: host.configuration.heartbeatInterval)
        standing = try await self.standing(of: peer)
      }
      if standing == .stranger, known[peer]?.standing != .stranger {
        host.metrics.historiesDiffer.set(true)
        log.error(
          "ignoring a member that has another history than this one", ("remote-peer-id", peer.hex),
          ("advice", Damage.historyAdvice))
      }
      settle(peer, as: standing)
      if standing == .stranger { try leaveIfOutvoted(by: peer) }
    }
    known[peer]?.examination = nil
  }

  /// Returns nil if the peer does not respond, or cannot be judged yet.
  private func standing(of peer: MemberID) async throws -> Standing? {
    let (url, timeout) = (
      runtime.shuffled(urls(of: peer)).prefix(1), host.configuration.requestTimeout
    )
    // The URL may have passed to another member.
    let answer = try await runtime.survey(Array(url), timeout: timeout).first {
      $0.history?.id ?? peer == peer && ($0.cluster == host.owner.clusterID || isFoundedAgain($0))
    }
    known[peer]?.state = answer
    guard let state = answer else { return nil }
    known[peer]?.runsApus = state.history != nil
    if state.cluster != host.owner.clusterID || kinship.isStranger(state) { return .stranger }
    guard let founding else { return .kin }
    guard founding.needsHash(of: state) else { return founding.standing(of: state, hash: nil) }
    let hash = try await runtime.hash(
      of: state.url, at: founding.data.hash.revision, isComputed: true, asker: host.owner,
      timeout: timeout)
    guard let newer = try await runtime.survey([state.url], timeout: timeout).first else {
      return nil
    }
    known[peer]?.state = newer
    // The founding may have reached another phase during these requests.
    return self.founding?.standing(of: newer, hash: hash)
  }

  private func leaveIfOutvoted(by peer: MemberID) throws {
    guard let state = known[peer]?.state else { return }
    if state.cluster != host.owner.clusterID {
      // A stray member of an abandoned cluster must not stop one that is in use.
      guard state.history?.leader ?? 0 != 0 || host.store.revision <= 1 else { return }
      try host.rejoinOrExit(.foundedBeside(state.cluster))
    }
    let (kinship, strangers) = (kinship, ids(.stranger))
    let outvoter = kinship.outvoter(
      among: strangers.compactMap { known[$0]?.state },
      kin: ids(.kin).compactMap { known[$0]?.state })
    let voters = start.peers.peers(of: host.store.membership).map(\.id)
    let canServe = outvoter == nil && voters.count { !strangers.contains($0) } > voters.count / 2
    switch founding?.verdict(on: state, canServe: canServe) {
    case .hasRunBefore: try host.rejoinOrExit(.earlierRun(of: host.owner.nodeID))
    case .hasOtherData: try host.exit(FoundingData.mismatch(host.owner.nodeID, peer))
    case .ignore, nil: break
    }
    // A leader proves a quorum, even if its members have not responded here.
    let leader = host.raft.leader
    guard let outvoter, leader == 0 || strangers.contains(leader) || kinship.isSoleVoter else {
      return
    }
    try host.stop(for: recordContradiction(by: outvoter.history?.id ?? peer))
  }

  /// Whether this member has founded a cluster in which each member also belongs to the peer's. With
  /// `--membership=auto` IDs are random, so a different cluster ID shows no intention.
  private func isFoundedAgain(_ peer: PeerState) -> Bool {
    let own = ClusterView(cluster: host.owner.clusterID, host.store.membership)
    return host.configuration.membership == .auto
      && own.cluster == ChosenID.cluster(founders: own.members)
      && own.members.allSatisfy { founder in
        peer.members.contains { $0.name == founder.name && $0.peerURLs == founder.peerURLs }
      }
  }

  // MARK: - What this member knows

  private var isFounding: Bool { founding?.isInProgress == true }

  private var committed: Lineage { start.committed(orApplied: host.store.lineage) }

  private var kinship: Kinship {
    let store = host.store
    let copy = DataCopy(
      store: committed, storeOwner: host.owner,
      members: store.membership.members, wal: nil,
      isWALWhole: false, contradiction: start.contradiction)
    return Kinship(
      copy, removed: store.membership.removed, isCurrent: store.applied >= start.lastIndex,
      host.configuration)
  }

  private func urls(of peer: MemberID) -> [String] {
    start.peers.peers(of: host.store.membership).first { $0.id == peer }?.urls
      ?? known[peer]?.call?.urls ?? []
  }

  private func ids(_ standing: Standing) -> [MemberID] {
    known.filter { $0.value.standing == standing }.keys.sorted()
  }
}

extension Message {
  fileprivate var asksForVote: Bool { kind == .vote || kind == .preVote }
}
