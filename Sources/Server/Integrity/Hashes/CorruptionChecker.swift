package import ApusBase
import ApusConfiguration
import ApusObservability
package import ApusPeerTransport
import EtcdAPI
import RaftActor
package import StoreActor
import SwiftProtobuf

/// What a ``CorruptionChecker`` needs beyond the other checks.
package protocol CorruptionHost: IntegrityHost {
  /// Those of the most recent compactions, oldest first.
  var compactionHashes: [KeyValueHash] { get }
  /// See ``StoreStatus/dispute``.
  var dispute: Dispute? { get }
  var hasKeys: Bool { get }
  /// The members for which the CORRUPT alarm is raised.
  var alarmed: [MemberID] { get }
  /// Proposes the CORRUPT alarm, unless it is raised for this member already.
  func raiseAlarm(for suspect: MemberID)
}

/// etcd's checks for members whose data is not the cluster's. The leader runs them periodically if
/// they are enabled, and every member runs one after a ``Dispute`` or a disarmed alarm. Unlike a
/// ``HashExchange``, they use a request that every member of a mixed cluster answers.
package actor CorruptionChecker: ProtocolActor {
  /// How often a member that is a little behind is asked, a heartbeat interval apart.
  private static let triesMax = 20
  /// Any client can cause disputes, so the pause after their comparison is this many times its length.
  private static let pauseFactor = 20

  package nonisolated let runtime: any ProtocolRuntime
  private let host: any CorruptionHost
  private let kin: any KinSource
  /// Compactions up to here were found equal on all members.
  private var comparedThrough: Int64 = 0
  /// The members for which an alarm has been raised since all alarms were last seen disarmed.
  private var accused: Set<MemberID> = []

  package init(host: any CorruptionHost, kin: any KinSource, runtime: any ProtocolRuntime) {
    self.runtime = runtime
    self.host = host
    self.kin = kin
  }

  package func run() async throws {
    let flags = host.configuration
    try await withThrowingDiscardingTaskGroup { tasks in
      tasks.addTask { try await self.every(flags.corruptCheckTime, self.compareAllData) }
      tasks.addTask { try await self.settleDisputes() }
      guard flags.featureGates.isEnabled(.compactHashCheck) else { return }
      tasks.addTask { try await self.every(flags.compactHashCheckTime, self.compareCompactions) }
    }
  }

  /// A period of zero turns the check off.
  private func every(_ period: Duration, _ check: @Sendable (Term) async throws -> Void)
    async throws
  {
    while period > .zero {
      try await runtime.sleep(for: max(period, host.configuration.heartbeatInterval))
      if host.raft.role == .leader { try await check(host.raft.term) }
    }
  }

  private func compareAllData(in term: Term) async throws {
    guard let survey = try await survey(kin.peers()) else { return }
    var comparison = LeaderComparison(
      memberCount: host.store.membership.members.count, own: host.owner.nodeID, first: survey.first)
    for (peer, hash) in survey.answers { comparison.add(peer, hash) }
    switch comparison.verdict(second: survey.second) {
    case .equal(let compared):
      log.info("finished peer corruption check", ("number-of-peers-checked", compared))
    case .corrupt(let suspects): raise(suspects, at: survey.second.hash.revision, in: term)
    }
  }

  /// The peers' hashes at one revision, between two of this member's own. The second of those follows
  /// a linearizable read. Returns nil if this member cannot hash its data.
  private func survey(_ peers: [MemberRecord], at revision: Int64 = 0) async throws
    -> (first: KeyValueHash, answers: [(MemberID, MemberHash)], second: MemberHash)?
  {
    if let first = await host.hash(at: revision, linearizable: false)?.hash {
      let answers = try await hashes(of: peers, at: first.revision, isComputed: true)
      if let second = await host.hash(at: 0, linearizable: true) { return (first, answers, second) }
    }
    log.warn("failed to hash the member's own data")
    return nil
  }

  /// Logs each dispute, and repeats the comparison until it has found all voters equal. It does the
  /// same when the alarm is disarmed, which therefore returns while the keys differ.
  private func settleDisputes() async throws {
    var (logged, isOpen, due) = (Dispute?.none, false, Instant.zero)
    var disarmed: Set<MemberID> = []
    while true {
      try await runtime.sleep(for: host.configuration.electionTimeout)
      if let dispute = host.dispute, dispute != logged {
        (logged, isOpen) = (dispute, true)
        host.metrics.disputedIndex.set(Int64(clamping: dispute.index))
        log.warn(
          "releases of etcd apply this entry differently, so the members will be compared",
          ("index", dispute.index), ("request", dispute.cause.rawValue))
      }
      let alarmed = host.alarmed
      accused.formUnion(alarmed)
      if alarmed.isEmpty, !accused.isEmpty {
        (disarmed, accused, isOpen, due) = (accused, [], true, .zero)
      }
      guard isOpen, runtime.now >= due, host.raft.leader != 0 else { continue }
      let began = runtime.now
      isOpen = try await !settle(logged, disarmed: disarmed)
      due = runtime.now + max(pauseMin, (runtime.now - began) * Self.pauseFactor)
      guard !isOpen else { continue }
      disarmed = []
      host.metrics.disputedIndex.set(0)
    }
  }

  private var pauseMin: Duration { host.configuration.electionTimeout * 5 }

  /// Returns whether all voters have this member's keys.
  private func settle(_ dispute: Dispute?, disarmed: Set<MemberID>) async throws -> Bool {
    let (own, voters) = (host.owner.nodeID, host.store.membership.confState.voters)
    let others = voters.filter { $0 != own }
    guard !others.isEmpty else { return true }
    let peers = await kin.peers().filter { others.contains($0.id) }
    let hadKeys = host.hasKeys
    guard var (first, answers, second) = try await survey(peers) else { return false }
    // A peer that has refused what this member applied never reaches this member's revision.
    let missing = peers.filter { peer in !answers.contains { $0.0 == peer.id } }
    if let reached = try await hashes(of: missing, at: 0, isComputed: true).map(\.1.current).min(),
      reached < first.revision, reached > first.compactRevision,
      let earlier = try await survey(peers, at: reached)
    {
      (first, answers, second) = earlier
    }
    let comparable = answers.filter { $1.hash.compactRevision == first.compactRevision }
    let unequal = comparable.filter { $1.hash.hash != first.hash }
    var differing = answers.filter { $1.current > second.current }.map(\.0)
    // While etcd compacts a store without keys, its hash is wrong and changes (`len(keep) > 0` in
    // `HashByRev` of mvcc/kvstore.go).
    if differing.isEmpty, hadKeys, host.hasKeys {
      differing = try await lasting(unequal, of: peers, at: first.revision)
    }
    let revision = ("revision", second.current)
    guard differing.isEmpty else {
      log.error(
        "this member's keys differ from those of other voters; see "
          + "docs/operate/corruption.md#compare-the-members", ("member-ids", differing.map(\.hex)),
        revision)
      // A new alarm names no member, because the majority may have applied a forbidden request. A
      // learner raises none, because it must not stop the cluster.
      if voters.contains(own),
        differing.contains(where: host.store.membership.confState.voters.contains)
      {
        let isInMajority = comparable.count - unequal.count + 1 > voters.count / 2
        host.raiseAlarm(
          for: (isInMajority ? differing : [own]).first(where: disarmed.contains) ?? 0)
      }
      return false
    }
    guard unequal.isEmpty, missing.isEmpty, comparable.count == others.count else { return false }
    let advice =
      dispute?.concernsUsers == true ? "; run \"apusctl doctor\" to compare users and roles" : ""
    log.info(
      "the voters have this member's keys\(advice)", ("index", dispute?.index ?? 0), revision)
    return true
  }

  /// The peers that give the same answer after a pause.
  private func lasting(
    _ answers: [(MemberID, MemberHash)], of peers: [MemberRecord], at revision: Int64
  ) async throws -> [MemberID] {
    guard !answers.isEmpty else { return [] }
    try await runtime.sleep(for: pauseMin)
    let earlier = Dictionary(uniqueKeysWithValues: answers)
    return try await hashes(
      of: peers.filter { earlier[$0.id] != nil }, at: revision, isComputed: true
    )
    .filter { $1.hash == earlier[$0]?.hash }.map(\.0)
  }

  /// Compares the newest compaction, and older ones as long as not every member could be compared.
  private func compareCompactions(in term: Term) async throws {
    let unchecked = host.compactionHashes.filter { $0.revision > comparedThrough }
    guard let oldest = unchecked.first?.revision else { return }
    for own in unchecked.reversed() where own.revision > comparedThrough {
      var comparison = HashComparison(
        memberCount: host.store.membership.members.count, own: host.owner.nodeID, hash: own)
      for (peer, theirs) in try await hashes(of: kin.peers(), at: own.revision, isComputed: false) {
        comparison.add(peer, theirs.hash)
      }
      switch comparison.verdict {
      case .corrupt(let suspects): return raise(suspects, at: own.revision, in: term)
      case .equal where comparison.isComplete: comparedThrough = own.revision
      case .equal(let compared):
        log.warn(
          "skipped revision in compaction hash check; was not able to check all peers",
          ("number-of-peers-checked", compared), ("revision", own.revision))
      }
    }
    log.info("finished compaction hash check", ("revision", max(oldest, comparedThrough)))
  }

  private func hashes(of peers: [MemberRecord], at revision: Int64, isComputed: Bool) async throws
    -> [(MemberID, MemberHash)]
  {
    try await peers.concurrentCompactMap { [host, runtime] peer in
      for _ in 0..<Self.triesMax {
        switch try await runtime.hash(
          of: peer.peerURLs.first ?? "", at: revision, isComputed: isComputed,
          asker: host.owner, timeout: host.configuration.requestTimeout)
        {
        case .hash(let hash): return (peer.id, hash)
        case .behind: try await runtime.sleep(for: host.configuration.heartbeatInterval)
        case .compacted: return nil
        case .unreachable(let reason):
          runtime.log.warn(
            "failed hash kv request", ("remote-peer-id", peer.id.hex), ("error", reason))
          return nil
        }
      }
      return nil
    }
  }

  private func raise(_ suspects: [MemberID], at revision: Int64, in term: Term) {
    guard host.raft.role == .leader, host.raft.term == term else { return }
    // An alarm for a member that was removed during the check would stop an intact cluster.
    for suspect in suspects where !host.store.membership.removed.contains(suspect) {
      log.error(
        "found data inconsistency with peers", ("member-id", suspect.hex), ("revision", revision))
      accused.insert(suspect)
      host.raiseAlarm(for: suspect)
    }
  }
}

extension MemberHash {
  /// Nil if the store refused.
  package init?(_ outcome: StoreReply.Outcome) {
    guard case .message(let bytes) = outcome,
      let response = try? Etcdserverpb_HashKVResponse(serializedBytes: bytes)
    else { return nil }
    hash = KeyValueHash(
      hash: response.hash, revision: response.hashRevision,
      compactRevision: response.compactRevision)
    current = response.header.revision
  }
}
