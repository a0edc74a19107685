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
  /// Proposes the CORRUPT alarm, unless it is raised for this member already.
  func raiseAlarm(for suspect: MemberID)
}

/// etcd's periodic checks, in which the leader looks for members whose data is not the cluster's.
/// Unlike a ``HashExchange``, they use a question that every member of a mixed cluster answers.
package actor CorruptionChecker: ProtocolActor {
  /// How often a member that is a little behind is asked, a heartbeat interval apart.
  private static let triesMax = 20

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
    let failure = "failed to hash the member's own data"
    guard let first = await host.hash(at: 0, linearizable: false)?.hash else {
      return log.warn(failure)
    }
    var comparison = LeaderComparison(
      memberCount: host.store.membership.members.count, own: host.owner.nodeID, first: first)
    for (peer, hash) in try await hashes(at: first.revision, isComputed: true) {
      comparison.add(peer, hash)
    }
    guard let second = await host.hash(at: 0, linearizable: true) else { return log.warn(failure) }
    switch comparison.verdict(second: second) {
    case .equal(let compared):
      log.info("finished peer corruption check", ("number-of-peers-checked", compared))
    case .corrupt(let suspects): raise(suspects, at: second.hash.revision, in: term)
    }
  }

  /// Compares the newest compaction, and older ones as long as not every member could be compared.
  private func compareCompactions(in term: Term) async throws {
    let unchecked = host.compactionHashes.filter { $0.revision > comparedThrough }
    guard let oldest = unchecked.first?.revision else { return }
    for own in unchecked.reversed() where own.revision > comparedThrough {
      var comparison = HashComparison(
        memberCount: host.store.membership.members.count, own: host.owner.nodeID, hash: own)
      for (peer, theirs) in try await hashes(at: own.revision, isComputed: false) {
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

  private func hashes(at revision: Int64, isComputed: Bool) async throws -> [(MemberID, MemberHash)]
  {
    try await kin.peers().concurrentCompactMap { [host, runtime] peer in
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
