import ApusBase

/// What a peer's `/version` says.
public struct VersionAnswer: Hashable, Sendable {
  public let server: ReportedVersion
  public let clusterVersion: Release?
  /// Whether it is etcd, although it reports the same release as Apus.
  public var isNewestEtcd = false

  public init(_ server: ReportedVersion, clusterVersion: Release? = nil) {
    (self.server, self.clusterVersion) = (server, clusterVersion)
  }

  public var isEtcd: Bool { isNewestEtcd || server.release ?? .ownRules != .ownRules }
}

/// Each peer's latest answer, and what follows from those answers.
struct PeerVersions {
  struct Peer {
    private(set) var answer: VersionAnswer?
    /// When the question was asked that it answered.
    private(set) var askedAt = Instant.zero
    /// When the latest question was asked that has ended, with or without an answer.
    private var endedQuestion: Instant?
    /// Questions from before this time may have had another answer.
    var changedAt = Instant.zero
    /// Only a Raft connection shows that the process at its URLs belongs to this cluster.
    var hasConnected = false

    fileprivate mutating func ended(questionOf time: Instant, with new: VersionAnswer?) {
      if let new, time >= askedAt { (answer, askedAt) = (new, time) }
      endedQuestion = max(time, endedQuestion ?? .zero)
    }

    var isAwaited: Bool { endedQuestion.map { $0 < changedAt } ?? true }

    /// Nil if the peer may have been restarted with another program since it answered.
    var current: ReportedVersion? { !isAwaited && askedAt == endedQuestion ? answer?.server : nil }
  }

  var own = ReportedVersion.release(.ownRules)
  var leader: MemberID = 0
  var state = VersionState()
  /// All other members.
  var peers: [MemberID: Peer] = [:]
  /// What this member has last proposed as the rule, unless a peer may have started since.
  var proposedRule: RecordedRule?
  /// Whether a member may have gone from etcd to Apus since this process has last recorded the rule.
  var mayHaveTakeover = true

  mutating func ended(questionTo peer: MemberID, of time: Instant, with answer: VersionAnswer?) {
    let old = peers[peer]
    peers[peer]?.ended(questionOf: time, with: answer)
    let isTakeover = old?.answer?.isEtcd == true && peers[peer]?.answer?.isEtcd == false
    if isTakeover { mayHaveTakeover = true }
    if isTakeover || old?.isAwaited != peers[peer]?.isAwaited { proposedRule = nil }
  }

  private var latest: [ReportedVersion] { [own] + peers.values.compactMap(\.answer?.server) }
  private var current: [ReportedVersion] { [own] + peers.values.compactMap(\.current) }

  /// Whether an answer that may still come could show that a member runs etcd 3.4.
  var isUndecided: Bool { state.decidedVersion == nil && peers.values.contains(where: \.isAwaited) }

  var hasEtcd34: Bool {
    let known = state.decidedVersion.map { [.release($0)] + current } ?? latest
    return known.contains { $0.release?.behaviour.needsLegacyAnnouncements == true }
  }

  /// Until the cluster has a version, a founder of etcd 3.4 may be silent, or may start later.
  var mayHaveEtcd34: Bool { state.decidedVersion == nil || hasEtcd34 }

  var countsTokensFromEntry: Bool {
    latest.compactMap(\.release).contains { $0.behaviour.countsTokensFromEntry && state.admits($0) }
  }

  /// The leader's next step. The first cluster version is the lowest of all members, or undecided if one
  /// is unreachable. Later it changes only if all members respond.
  var versionChange: Announcement? {
    guard !isVersionLost else { return .clusterVersion(.ownVersion) }
    let all = current.map(\.version)
    guard all.count > peers.count, let lowest = all.min() else {
      return state.version == nil ? .clusterVersion(.undecided) : nil
    }
    guard let version = state.version else { return .clusterVersion(lowest) }
    guard state.isDowngrading else { return lowest > version ? .clusterVersion(lowest) : nil }
    guard let target = state.downgradeTarget else { return nil }
    if target == version, all.allSatisfy({ $0 == version }) { return .endOfDowngrade }
    let isDue = version.behaviour.lowersVersionFirst || lowest == target
    return isDue && target.isOneMinorBelow(version) ? .clusterVersion(target) : nil
  }

  /// An export omits the newest cluster version.
  private var mayBeExport: Bool { state.clusterVersion == nil && !state.isDowngrading }

  /// A peer with a lower cluster version may know of a downgrade that this member has yet to apply.
  private var mayBeDowngraded: Bool {
    peers.values.contains { $0.answer?.clusterVersion ?? .ownVersion < .ownVersion }
  }

  /// Whether other members go on at the newest cluster version, which this one lacks.
  var isVersionLost: Bool {
    mayBeExport && !mayBeDowngraded
      && peers.values.contains { $0.hasConnected && $0.answer?.clusterVersion == .ownVersion }
  }

  /// An older etcd on an export may have connected before this member had the cluster version back.
  var excludesOlderPeers: Bool {
    guard state.excludesOlderReleases else { return isVersionLost }
    return !mayBeDowngraded && latest.contains { $0.version < .ownVersion }
  }

  /// A follower that has caught up and still lacks its leader's version gets it back through the log.
  var lostVersion: Announcement? {
    guard mayBeExport, let leader = peers[leader], leader.current != nil,
      leader.answer?.clusterVersion == .ownVersion
    else { return nil }
    return .clusterVersion(.ownVersion)
  }

  /// A silent peer counts with its latest answer, unless that is older than `time`.
  func ruleToRecord(since time: Instant) -> RecordedRule? {
    let answers = peers.values.filter { $0.askedAt >= time }.compactMap(\.answer)
      .filter { !mayBeKeptOut($0.server) }
    // If an older release is recorded again after this member has replaced it, another member
    // reaches that release. It must win, or the two would overwrite each other for ever.
    let isOverruled = state.decidedVersion == nil && proposedRule == .newest
    return RuleChoice(
      state: state, reports: [own] + answers.map(\.server),
      isComplete: answers.count == peers.count,
      hasNewestEtcd: !isOverruled && answers.contains(where: \.isNewestEtcd)
    ).change
  }

  /// A store that etcd has written lacks the record, or has an outdated one. So the record is repeated
  /// after a takeover, once all answers show that it is right. Without a cluster version nothing stands
  /// in for it, so it is repeated at once for each peer that may have started.
  var ruleToRepeat: RecordedRule? {
    let isDue = mayHaveTakeover && !state.excludesOlderReleases && current.count > peers.count
    return (isDue || state.decidedVersion == nil) && proposedRule == nil ? state.rule : nil
  }

  /// A release that takes no part in Raft must not be recorded, because only the members that lack
  /// the cluster version would follow it. Those have started on an export, so they go by the leader.
  private func mayBeKeptOut(_ peer: ReportedVersion) -> Bool {
    guard peer.version < .ownVersion else { return false }
    guard !isVersionLost else { return true }
    guard state.clusterVersion == nil, let leader = peers[leader] else {
      return state.excludesOlderReleases
    }
    // A leader that lacks a version too sets one within seconds, which ends the wait for its answer.
    return leader.answer.map { $0.clusterVersion == .ownVersion } ?? true
  }
}
