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
  /// Proposes the CORRUPT alarm, unless it is raised for this member already.
  func raiseAlarm(for suspect: MemberID)
}

/// etcd's checks for members whose data is not the cluster's. The leader runs them periodically if
/// they are enabled, and every member runs one after a ``Dispute``. Unlike a ``HashExchange``, they
/// use a request that every member of a mixed cluster answers.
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
    switch try await compare(with: kin.peers(), among: host.store.membership.members.count) {
    case nil: break
    case (.equal(let compared), _)?:
      log.info("finished peer corruption check", ("number-of-peers-checked", compared))
    case (.corrupt(let suspects), let revision)?: raise(suspects, at: revision, in: term)
    }
  }

  /// Logs each dispute, and repeats the comparison until it has found all voters equal.
  private func settleDisputes() async throws {
    let interval = host.configuration.electionTimeout
    var (logged, isOpen, due) = (Dispute?.none, false, Instant.zero)
    while true {
      try await runtime.sleep(for: interval)
      if let dispute = host.dispute, dispute != logged {
        (logged, isOpen) = (dispute, true)
        host.metrics.disputedIndex.set(Int64(clamping: dispute.index))
        log.warn(
          "releases of etcd apply this entry differently, so the members will be compared",
          ("index", dispute.index), ("request", dispute.cause.rawValue))
      }
      guard isOpen, let logged, runtime.now >= due, host.raft.leader != 0 else { continue }
      let began = runtime.now
      isOpen = try await !settle(logged)
      due = runtime.now + max(interval * 5, (runtime.now - began) * Self.pauseFactor)
      if !isOpen { host.metrics.disputedIndex.set(0) }
    }
  }

  /// Returns whether all voters have this member's keys. Only a difference between voters raises the
  /// alarm, because a learner must not stop the cluster.
  private func settle(_ dispute: Dispute) async throws -> Bool {
    let (own, voters) = (host.owner.nodeID, host.store.membership.confState.voters)
    let others = voters.filter { $0 != own }
    let peers = await kin.peers().filter { others.contains($0.id) }
    switch try await compare(with: peers, among: others.count + 1) {
    case (.equal(others.count), let revision)?:
      let advice =
        dispute.concernsUsers ? "; run \"apusctl doctor\" to compare users and roles" : ""
      log.info(
        "the voters have this member's keys\(advice)", ("index", dispute.index),
        ("revision", revision))
      return true
    case (.corrupt(let suspects), let revision)? where voters.contains(own):
      raise(suspects, at: revision)
    case (.corrupt, let revision)?:
      log.error(
        "this learner's data differs from a voter's; do not promote it", ("revision", revision))
    case (.equal, _)?, nil: break
    }
    return false
  }

  /// Returns nil if this member cannot hash its own data.
  private func compare(with peers: [MemberRecord], among memberCount: Int) async throws
    -> (HashComparison.Verdict, revision: Int64)?
  {
    if let first = await host.hash(at: 0, linearizable: false)?.hash {
      var comparison = LeaderComparison(
        memberCount: memberCount, own: host.owner.nodeID, first: first)
      for (peer, hash) in try await hashes(of: peers, at: first.revision, isComputed: true) {
        comparison.add(peer, hash)
      }
      if let second = await host.hash(at: 0, linearizable: true) {
        return (comparison.verdict(second: second), second.hash.revision)
      }
    }
    log.warn("failed to hash the member's own data")
    return nil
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
    if host.raft.role == .leader, host.raft.term == term { raise(suspects, at: revision) }
  }

  private func raise(_ suspects: [MemberID], at revision: Int64) {
    // An alarm for a member that was removed during the check would stop an intact cluster.
    for suspect in suspects where !host.store.membership.removed.contains(suspect) {
      log.error(
        "found data inconsistency with peers", ("member-id", suspect.hex), ("revision", revision))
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
