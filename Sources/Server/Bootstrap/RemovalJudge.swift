package import ApusBase
import ApusConfiguration
import ApusIntegrity
import ApusObservability
package import ApusPeerTransport
import RaftActor
import StoreActor

/// Decides whether to believe a peer that reports this member as removed.
///
/// etcd believes any peer. But a peer that was started with `--force-new-cluster` reports the same to
/// all members, and must not stop a cluster that works without it.
package actor RemovalJudge: ProtocolActor {
  private struct Reporter {
    /// When it first and last reported the removal. Nil once it has stopped doing so.
    var reports: (first: Instant, last: Instant)?
    /// Whether this member has continued to serve despite those reports.
    var isRefuted = false
    var nextCheck = Instant.zero
  }

  package nonisolated let runtime: any ProtocolRuntime
  private let host: any IntegrityHost
  private let start: StartingPoint
  private var reporters: [MemberID: Reporter] = [:]
  private var hasHadLeader = false

  init(_ start: StartingPoint, host: any IntegrityHost, runtime: any ProtocolRuntime) {
    (self.runtime, self.host, self.start) = (runtime, host, start)
  }

  func foundLeader() { hasHadLeader = true }

  func isReporting(_ peer: MemberID) -> Bool { reporters[peer]?.reports != nil }

  func forgetReports(olderThan age: Duration) {
    for (peer, reporter) in reporters {
      guard let last = reporter.reports?.last, runtime.now - last >= age else { continue }
      reporters[peer]?.reports = nil
    }
  }

  /// Whether the member must stop, because this peer reports that it was removed.
  package func believesRemoval(reportedBy peer: MemberID) async throws -> Bool {
    var reporter = reporters[peer] ?? Reporter()
    let (isFirstReport, since) = (reporter.reports == nil, reporter.reports?.first ?? runtime.now)
    reporter.reports = (since, runtime.now)
    reporters[peer] = reporter
    guard runtime.now >= reporter.nextCheck else { return false }
    reporters[peer]?.nextCheck = .never
    if try await isRemoved(accordingTo: peer, since: since) {
      log.error(
        "the member has been permanently removed from the cluster",
        ("local-member-id", host.owner.nodeID.hex), ("remote-peer-id", peer.hex))
      return true
    }
    if isFirstReport {
      log.warn(
        "a peer says that this member was removed, but the cluster does not confirm it. If that "
          + "peer was started with --force-new-cluster, stop it and replace it",
        ("remote-peer-id", peer.hex))
    }
    reporters[peer]?.nextCheck = runtime.now + host.configuration.electionTimeout / 2
    return false
  }

  private func isRemoved(accordingTo peer: MemberID, since: Instant) async throws -> Bool {
    let (own, leader, membership) = (host.owner.nodeID, host.raft.leader, host.store.membership)
    if membership.removed.contains(own) { return true }
    // A leader that still sends to this member speaks for a quorum.
    if leader != 0, !isReporting(leader) {
      // A member that was really removed loses its leader within two election timeouts.
      if runtime.now - since > host.configuration.electionTimeout * 3 {
        reporters[peer]?.isRefuted = true
      }
      return false
    }
    let committed = start.committed(orApplied: host.store.lineage)
    let report = RemovalReport(
      member: own, reporter: peer, membership: membership, committed: committed,
      hasServed: hasHadLeader || committed.index > start.lastIndex,
      isRefuted: reporters[peer]?.isRefuted == true)
    let urls = membership.members.filter { $0.id != own }.flatMap(\.peerURLs)
    let answers = try await runtime.survey(urls, timeout: host.configuration.surveyTimeout)
    return report.isCredible(answers.filter { $0.cluster == host.owner.clusterID })
  }
}

/// A peer reports that this member was removed, and the member has no leader that contradicts it.
private struct RemovalReport {
  let member: MemberID
  let reporter: MemberID
  /// As this member knows it.
  let membership: Membership
  let committed: Lineage
  /// Whether the member has had a leader since it started.
  let hasServed: Bool
  /// Whether it has served despite this reporter. The silence of other peers then proves nothing.
  let isRefuted: Bool

  /// - Parameter answers: the states of the peers that respond.
  func isCredible(_ answers: [PeerState]) -> Bool {
    func state(of id: MemberID) -> PeerState? {
      answers.first { membership[id: id]?.peerURLs.contains($0.url) == true }
    }
    // Without a forced start, only a quorum can have continued this member's log.
    if let theirs = state(of: reporter)?.history?.lineage, theirs.index > committed.index,
      theirs.coverage(of: committed) == .complete, !theirs.wasForced(after: committed.index)
    {
      return true
    }
    guard !membership.isLearner(reporter), !isRefuted else { return false }
    let voters = membership.confState.voters
    let allies = voters.filter { $0 != member && $0 != reporter }.compactMap(state)
      .filter { $0.members.contains { $0.id == member } }
    guard allies.count + (voters.contains(member) ? 1 : 0) > voters.count / 2 else { return true }
    // Members that come back after a voter was forced must not open a second cluster beside it.
    // etcd does not tell its peers whether it has a leader.
    return !hasServed && allies.allSatisfy { $0.history?.leader == 0 }
  }
}
