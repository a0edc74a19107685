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

/// Stands between the peer transport and Raft, and keeps strangers out (see ``Kinship``).
///
/// Raft would take a stranger's log for its own, and overwrite the only copy of one history. Two
/// histories begin with the start of some member. So each peer is examined when it connects, and its
/// first messages wait for the result.
package actor PeerGuard: ProtocolActor, KinSource {
  private enum Standing { case unreachable, kin, stranger }

  /// Limits what unauthenticated requests can make this member remember and dial.
  private static let callersMax = 32

  package nonisolated let runtime: any ProtocolRuntime
  private let host: any PeerGuardHost
  private let start: StartingPoint
  /// True for a founder until its ``Publisher`` announces it.
  private var isFounding: Bool
  private var standings: [MemberID: Standing] = [:] {
    didSet { kin.withLock { $0 = Array(standings.filter { $1 == .kin }.keys) } }
  }
  /// Lets most messages pass without entering the actor, which costs as much as decoding them.
  private nonisolated let kin = Mutex<[MemberID]>([])
  private var held: [MemberID: [Message]] = [:]
  /// The result of the latest question to each peer, if it has responded.
  private var states: [MemberID: PeerState] = [:]
  /// It is remembered while a peer does not respond.
  private var runsApus: [MemberID: Bool] = [:]
  /// Processes that take this member for a peer, although it does not know them.
  private var callers: [MemberID: (urls: [String], at: Instant)] = [:]
  /// The peers that are being examined, and whether each must be examined once more.
  private var examining: [MemberID: Bool] = [:]
  /// The peers that say that this member was removed, and when each first and last said so.
  private var accusers: [MemberID: (since: Instant, at: Instant)] = [:]
  /// The accusers beside which this member has gone on serving.
  private var refuted: Set<MemberID> = []
  /// When each peer's report may be checked again.
  private var removalCheckDue: [MemberID: Instant] = [:]
  private var hasHadLeader = false

  package init(_ start: StartingPoint, host: any PeerGuardHost, runtime: any ProtocolRuntime) {
    self.runtime = runtime
    self.host = host
    self.start = start
    isFounding = start.founding != nil
  }

  /// Examines peers again whenever their standing may have changed.
  package func run() async throws {
    var previousLeader: MemberID = 0
    while true {
      try await runtime.sleep(for: host.configuration.electionTimeout)
      let leader = host.raft.leader
      accusers = accusers.filter {
        runtime.now - $0.value.at < host.configuration.surveyTimeout * 2
      }
      callers = callers.filter { runtime.now - $0.value.at < host.configuration.surveyTimeout * 2 }
      for (peer, standing) in standings.sorted(by: { $0.key < $1.key }) {
        if urls(of: peer).isEmpty {
          (standings[peer], states[peer], runsApus[peer]) = (nil, nil, nil)
        } else if standing != .kin || leader == 0 || peer == leader && leader != previousLeader {
          if examining[peer] == nil { examine(peer) }
        }
      }
      previousLeader = leader
      host.metrics.historiesDiffer.set(standings.values.contains(.stranger))
    }
  }

  // MARK: - From the rest of the member

  /// Returns the messages that may go to Raft now. Call it on the actor's executor.
  package nonisolated func pass(_ messages: [Message]) -> [Message] {
    let areRoutine = kin.withLock { kin in
      messages.allSatisfy { kin.contains($0.from) && !$0.asksForVote }
    }
    return areRoutine ? messages : assumeIsolated { own in messages.filter { own.admits($0) } }
  }

  /// The gate before a snapshot from the leader replaces the store.
  package func admits(snapshot: Lineage, from leader: MemberID) async throws -> Bool {
    guard standings[leader] != .stranger else { return false }
    let own = committed
    switch kinship.copy.agreement(with: snapshot) {
    case .conflict: try host.stop(for: recordContradiction(by: leader))
    case .unknown where own.term > Term.founding:
      try await host.keepStore(through: own.index, before: snapshot.index)
    case .unknown, .complete, .behind: break
    }
    return standings[leader] != .stranger
  }

  /// A process that is not a member has sent a Raft request, which it repeats.
  package func called(by peer: MemberID, at urls: [String], isOfOtherCluster: Bool) {
    guard callers[peer] != nil || callers.count < Self.callersMax,
      !isOfOtherCluster || host.configuration.membership == .auto
    else { return }
    callers[peer] = (urls, runtime.now)
    if standings[peer] ?? .unreachable == .unreachable, examining[peer] == nil { examine(peer) }
  }

  /// Must be called at once, because a founder now introduces itself to that leader.
  package func foundLeader() { hasHadLeader = true }

  /// From now on, this member may serve, and so is no longer refused for the data that it began with.
  package func willPublish() { isFounding = false }

  package func peers() -> [MemberRecord] {
    host.store.membership.members.filter {
      $0.id != host.owner.nodeID && standings[$0.id] != .stranger && accusers[$0.id] == nil
    }
  }

  package var allPeersRunApus: Bool { peers().allSatisfy { runsApus[$0.id] == true } }

  package var report: HistoryReport {
    var report = HistoryReport(
      owner: host.owner, leader: host.raft.leader, lineage: committed,
      sizeBytes: host.store.sizeInUseBytes)
    report.isIntact = host.metrics.isDamaged.value == 0
    return report
  }

  /// This peer speaks for a quorum that contradicts the member, which must stop with the result.
  package func recordContradiction(by peer: MemberID) -> Damage {
    let members = states[peer]?.members ?? host.store.membership.members
    let others = members.filter { $0.id != host.owner.nodeID }.flatMap(\.peerURLs)
    host.save(Contradiction(term: host.raft.term, peerURLs: Set(others + urls(of: peer)).sorted()))
    return .otherHistory
  }

  /// Whether the member must stop, because this peer says that it was removed.
  package func believesRemoval(reportedBy peer: MemberID) async throws -> Bool {
    let since = accusers[peer]?.since ?? runtime.now
    let isNew = accusers.updateValue((since, runtime.now), forKey: peer) == nil
    guard runtime.now >= removalCheckDue[peer] ?? .zero else { return false }
    removalCheckDue[peer] = .never
    let (own, leader) = (host.owner.nodeID, host.raft.leader)
    // A leader that still sends to this member speaks for a quorum.
    let isLed = leader != 0 && accusers[leader] == nil
    // A member that was really removed loses its leader within two election timeouts.
    if isLed, runtime.now - since > host.configuration.electionTimeout * 3 { refuted.insert(peer) }
    let report = RemovalReport(
      member: own, accuser: peer, membership: host.store.membership, committed: committed,
      hasServed: hasHadLeader || committed.index > start.lastIndex,
      isRefuted: refuted.contains(peer))
    var isTrue = report.membership.removed.contains(own)
    if !isTrue, !isLed {
      let asked = report.membership.members.filter { $0.id != own }.flatMap(\.peerURLs)
      let answers = try await runtime.survey(asked, timeout: host.configuration.surveyTimeout)
      isTrue = report.isCredible(answers.filter { $0.cluster == host.owner.clusterID })
    }
    if isTrue {
      log.error(
        "the member has been permanently removed from the cluster", ("local-member-id", own.hex),
        ("remote-peer-id", peer.hex))
      return true
    }
    if isNew {
      log.warn(
        "a peer says that this member was removed, but the cluster does not confirm it. If that "
          + "peer was started with --force-new-cluster, stop it and replace it",
        ("remote-peer-id", peer.hex))
    }
    removalCheckDue[peer] = runtime.now + host.configuration.electionTimeout / 2
    return false
  }

  // MARK: - Messages

  private func admits(_ message: Message) -> Bool {
    guard let standing = standings[message.from] else {
      if held[message.from] == nil { hold(message.from) }
      held[message.from, default: []].append(message)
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
      guard standings[voter] == .kin, let theirs = states[voter]?.history?.lineage else {
        return false
      }
      return theirs.index > max(message.index, committed.index)
        && theirs.coverage(of: committed) == .complete
    }
  }

  /// A link that works in only one direction must not stop Raft, which has a weaker check of its own.
  private func hold(_ peer: MemberID) {
    if examining[peer] == nil { examine(peer) }
    let limit = isFounding ? host.configuration.requestTimeout : host.configuration.electionTimeout
    runtime.spawn {
      try await self.runtime.sleep(for: limit)
      await self.settle(peer, as: nil)
    }
  }

  /// - Parameter standing: nil if nothing new is known.
  private func settle(_ peer: MemberID, as standing: Standing?) {
    standings[peer] = standing ?? standings[peer] ?? .unreachable
    let messages = pass(held.removeValue(forKey: peer) ?? [])
    if !messages.isEmpty { host.send(.messages(messages)) }
  }

  // MARK: - Examining a peer

  /// Must be called for each new connection, because the peer may have restarted with other data.
  package func examine(_ peer: MemberID) {
    guard examining.updateValue(true, forKey: peer) == nil else { return }
    runtime.spawn { try await self.examineUntilCurrent(peer) }
  }

  private func examineUntilCurrent(_ peer: MemberID) async throws {
    while examining.updateValue(false, forKey: peer) == true {
      var standing = try await standing(of: peer)
      // Founders start together, so a peer may not know its members yet.
      for _ in 0..<4 where standing == nil && isFounding {
        try await runtime.sleep(for: host.configuration.heartbeatInterval)
        standing = try await self.standing(of: peer)
      }
      if standing == .stranger, standings[peer] != .stranger {
        host.metrics.historiesDiffer.set(true)
        log.error(
          "ignoring a member that has another history than this one", ("remote-peer-id", peer.hex),
          ("advice", Damage.historyAdvice))
      }
      settle(peer, as: standing)
      if standing == .stranger { try leaveIfOutvoted(by: peer) }
    }
    examining[peer] = nil
  }

  private func standing(of peer: MemberID) async throws -> Standing? {
    let (url, timeout) = (
      runtime.shuffled(urls(of: peer)).prefix(1), host.configuration.requestTimeout
    )
    // The URL may have passed to another member.
    let answer = try await runtime.survey(Array(url), timeout: timeout).first {
      $0.history?.id ?? peer == peer && ($0.cluster == host.owner.clusterID || isFoundedAgain($0))
    }
    states[peer] = answer
    guard var state = answer else { return nil }
    runsApus[peer] = state.history != nil
    if state.cluster != host.owner.clusterID || kinship.isStranger(state) { return .stranger }
    guard let data = start.founding else { return .kin }
    if data.differs(fromOriginOf: state) { return .stranger }
    if isFounding, state.origin == nil, !showsEarlierRun(state) {
      let hash = try await runtime.hash(
        of: state.url, at: data.hash.revision, isComputed: true, asker: host.owner,
        timeout: timeout)
      // The member list must be newer than the hash.
      guard let newer = try await runtime.survey([state.url], timeout: timeout).first else {
        return nil
      }
      (state, states[peer]) = (newer, newer)
      if !state.members.isEmpty, data.differs(from: hash, of: state) { return .stranger }
    }
    guard isFounding else { return .kin }
    return showsEarlierRun(state) ? .stranger : state.members.isEmpty ? nil : .kin
  }

  /// Once a founder has introduced itself to a leader, being listed says nothing about an earlier run.
  /// Nor does a provisional listing, if this WAL may be the one with which the founder was elected.
  private func showsEarlierRun(_ peer: PeerState) -> Bool {
    let id = host.owner.nodeID
    guard !hasHadLeader, !start.hasMetLeader, peer.hasSeenRun(of: id) else { return false }
    return !(start.hasCampaigned && peer.members.contains { $0.id == id && $0.isProvisional })
  }

  private func leaveIfOutvoted(by peer: MemberID) throws {
    guard let state = states[peer] else { return }
    let strangers = standings.filter { $0.value == .stranger }.keys.sorted()
    if state.cluster != host.owner.clusterID {
      // A stray member of an abandoned cluster must not stop one that is in use.
      guard state.history?.leader ?? 0 != 0 || host.store.revision <= 1 else { return }
      try host.rejoinOrExit(.foundedBeside(state.cluster))
    }
    let (kinship, kin) = (kinship, standings.filter { $0.value == .kin }.keys)
    let outvoter = kinship.outvoter(
      among: strangers.compactMap { states[$0] }, kin: kin.compactMap { states[$0] })
    if isFounding, let data = start.founding {
      let voters = start.peers.peers(of: host.store.membership).map(\.id)
      let canServe = outvoter == nil && voters.count { !strangers.contains($0) } > voters.count / 2
      // Only a peer that compares fingerprints too will ignore this member in return.
      let mayIgnore = canServe && data.differs(fromOriginOf: state)
      if showsEarlierRun(state), !(mayIgnore && data.isRestored) {
        try host.rejoinOrExit(.earlierRun(of: host.owner.nodeID))
      }
      if !mayIgnore { try host.exit(FoundingData.mismatch(host.owner.nodeID, peer)) }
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

  // MARK: - This member

  /// The store may take a while to reach what the WAL showed to be committed at the start.
  private var committed: Lineage {
    let applied = host.store.lineage
    return applied.index < start.committed.index ? start.committed : applied
  }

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
      ?? callers[peer]?.urls ?? []
  }
}

extension Message {
  fileprivate var asksForVote: Bool { kind == .vote || kind == .preVote }
}
