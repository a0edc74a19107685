package import ApusAutopilot
import ApusBase
import ApusConfiguration
import ApusDataDirectory
import ApusIntegrity
import StoreActor

/// The start of a member with `--membership=auto` that has no data to run on.
///
/// ``StartPlanner`` exchanges reports with the other members in rounds, as for an ``Applicant``. Files that
/// are in the directory stay in place, and the cluster is not asked to remove their owner, until a
/// ``ReplacementProof`` allows it.
package struct AutomaticStart: Sendable {
  /// The cluster and the member ID with which this member may start.
  struct Admission: Sendable {
    let view: ClusterView
    let id: MemberID
    let isFounder: Bool

    func founders() throws -> InitialIdentities {
      let members = try view.members.map {
        InitialIdentities.Member(
          id: $0.id, name: $0.name, peerURLs: try $0.peerURLs.map { try EtcdURL($0) })
      }
      return InitialIdentities(clusterID: view.cluster, localID: id, members: members)
    }
  }

  enum Step: Sendable {
    case wait(Obstacle)
    /// What the start has observed may no longer hold, so it must begin again.
    case examineAgain
    /// An operator has removed the owner of the files.
    case removed
    /// The directory is empty now.
    case admitted(Admission)
  }

  private let host: any BootstrapHost
  private let backup: StartPlanner.BackupCheck?
  private let settings: AutopilotSettings
  private let former: (copy: DataCopy, cause: RejoinCause)?
  private let examined: [String]
  private var lastSeen: [String]
  private var applicant: Applicant
  /// Why the member must keep its files.
  private var objection: Obstacle?
  private var leaderlessSince: Instant?

  /// Returns nil if the member may run on its data.
  ///
  /// - Parameters:
  ///   - observed: what the member found out just before it restarted itself.
  ///   - isForced: `--force-new-cluster`, with which an operator overrules a ``Retirement``.
  /// - Throws: ``StorageError`` if only an operator can help.
  init?(
    settings: AutopilotSettings, observed: RejoinCause?, isForced: Bool, mayRepair: Bool,
    host: any BootstrapHost, backup: StartPlanner.BackupCheck?, seed: UInt64
  ) throws {
    let examined = try host.fingerprint
    let state = try host.examine()
    let retirement = isForced ? nil : try host.retirement
    let cause = RejoinCause(state, observed: observed, retirement: retirement)
    if case .whole = state, cause == nil { return nil }
    let copy = try host.readCopy()
    if let cause, cause.isDamage {
      guard mayRepair, !isForced else { throw StorageError(cause.reason) }
      guard !copy.peers.isEmpty || settings.listed.contains(where: { $0 != settings.address })
      else {
        throw StorageError(
          "\(cause.reason). There is no other member to rejoin. If the files cannot be put back, "
            + "\"apusutl salvage\" saves what is readable")
      }
    }
    var ticket = try host.ticket ?? Ticket()
    // Files beside the ticket of their own ID are from a first start that was interrupted.
    if cause != nil, copy.holdsWrites || !copy.owners.contains(ticket.id) {
      ticket.knowsCluster = true
    }
    self.host = host
    self.backup = settings.mayFound && !ticket.knowsCluster ? backup : nil
    self.settings = settings
    self.examined = examined
    lastSeen = examined
    former = cause.map { (copy, $0) }
    // A promotion outlasts the flag with which the member joined.
    let asksForVote = copy.members.first { copy.owners.contains($0.id) }
      .map { !$0.isLearner || ChosenID.asksForVote($0.id) }
    applicant = Applicant(
      settings: settings, ticket: ticket,
      asksForVote: asksForVote ?? !settings.isPermanentLearner, seed: seed)
    try host.save(applicant.ticket)
  }

  /// Nil if the directory is empty.
  package var cause: RejoinCause? { former?.cause }

  package var obstacle: Obstacle {
    let isStranded = applicant.obstacle == .cluster && cause?.isDamage == true
    return objection ?? (isStranded ? .unusableData : applicant.obstacle)
  }

  package var report: Report {
    guard objection != nil, var report = applicant.report.applicant else { return applicant.report }
    report.cluster = nil
    return .applicant(report)
  }

  mutating func called(byMemberAt urls: [String], now: Instant) {
    applicant.called(byMemberAt: urls, now: now)
  }

  /// - Returns: the URLs to send ``report`` to.
  mutating func beginRound(now: Instant) -> [String] {
    let known = obstacle == .left ? [] : former?.copy.peers.flatMap(\.peerURLs) ?? []
    return Set(applicant.beginRound(now: now) + known).subtracting(settings.address.peerURLs)
      .sorted()
  }

  /// No peer may see ``report`` during the call, or it could learn an ID that is not on the disk yet.
  ///
  /// - Parameter peers: the members that have responded. They are needed only with a ``cause``.
  mutating func endRound(
    responses: [String: Report], peers: [PeerState], now: Instant
  ) throws -> Step {
    let seen = try host.fingerprint
    defer { lastSeen = seen }
    guard seen == examined else {
      objection = obstacle
      // Files that are still being copied are left alone.
      return seen == lastSeen ? .examineAgain : .wait(obstacle)
    }
    let saved = applicant.ticket
    applicant.backupObstacle = backup?(nil, settings.listed.flatMap(\.peerURLs))
    let decision = applicant.endRound(responses: responses, now: now)
    if applicant.ticket != saved { try host.save(applicant.ticket) }
    objection = try object(to: decision, responses, peers)
    if try doubtsRemoval(now: now) { return .examineAgain }
    let removed = responses.values.flatMap { $0.member?.view.removed ?? [] }
    if obstacle == .removed, former?.copy.owners.contains(where: removed.contains) == true {
      return .removed
    }
    guard objection == nil, let admission = decision.admission else { return .wait(obstacle) }
    if let former { try host.setAside(former.copy, because: former.cause) }
    return .admitted(admission)
  }

  /// Whether to check the removal again, because no leader has been found for a while. The peer
  /// that reported it may have been started with `--force-new-cluster` and stopped since. The
  /// members that it removed can then return to their old cluster.
  private mutating func doubtsRemoval(now: Instant) throws -> Bool {
    leaderlessSince = [.cluster, .quorum].contains(obstacle) ? leaderlessSince ?? now : nil
    guard cause == .removed, let leaderlessSince, try host.retirement == nil else { return false }
    return now - leaderlessSince >= settings.pollTimeout * 2
  }

  private func object(
    to decision: Applicant.Decision, _ responses: [String: Report],
    _ peers: [PeerState]
  ) throws -> Obstacle? {
    guard let (copy, cause) = former, let own = applicant.report.applicant else { return nil }
    let proof = ReplacementProof(
      copy, decision, applicant: own, responses: responses, peers: peers)
    if let owner = proof.removedOwner, !cause.isDamage, try host.retirement == nil {
      try host.save(Retirement(member: owner, lostEntry: nil))
    }
    // A member that leaves keeps its files where they are.
    guard !settings.isLeaving else { return nil }
    if let obstacle = proof.obstacle { return obstacle }
    guard own.cluster != nil else { return nil }
    if cause.isDamage, !host.hasAttemptsLeft { return .repairAttempts }
    guard let witness = proof.witness else { return nil }
    try host.deleteKeptFiles(heldBy: witness)
    return host.hasSpace(forStoreOf: witness.sizeBytes) ? nil : .noSpace
  }
}
