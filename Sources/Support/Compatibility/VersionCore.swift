public import ApusBase

/// What a member tells the cluster through Raft.
public enum Announcement: Hashable, Sendable {
  /// Its own attributes. A rule travels with them, because etcd understands that request.
  case member(RecordedRule?)
  case clusterVersion(Release)
  case endOfDowngrade

  var isAboutMember: Bool { if case .member = self { true } else { false } }
}

/// Decides when a member asks its peers for their versions, and what it announces: its attributes, the
/// rule and, on the leader, the cluster version. It takes events and returns actions, without I/O.
public struct VersionCore {
  /// What the member knows when an event happens.
  public struct Status {
    public var members: [MemberID] = []
    public var versions = VersionState()
    /// What it reports at `/version`.
    public var own = ReportedVersion.release(.ownRules)
    public var leader: MemberID = 0
    /// False for a leader that is still replaying its log, which may hold a later cluster version.
    public var isCurrentLeader = false

    public init() {}
  }

  public enum Event {
    /// The status has changed, or ``retryInterval`` has passed.
    case tick
    /// A peer has connected or disconnected, so it may run another program.
    case linkChanged(MemberID)
    /// A peer has opened a Raft stream, and has named its release.
    case stated(Release, by: MemberID)
    /// The result of ``Action/ask(_:)``, or nil if there was no answer.
    case answered(VersionAnswer?, by: MemberID, askedAt: Instant)
    /// The result of ``Action/propose(_:forEtcd34:)``. A failure is reported after ``retryInterval``.
    case proposalEnded(Announcement, isApplied: Bool)
  }

  public enum Action {
    case ask(MemberID)
    case propose(Announcement, forEtcd34: Bool)
    /// The cluster knows this member's name and client URLs, so it may begin to serve.
    case published
    case excludeOlderPeers(Bool)
  }

  /// How long a member with a leader waits for silent peers while the cluster has no version.
  private static let patience: Duration = .seconds(3)
  /// A question to a process that hangs must not delay the one to its successor.
  private static let openQuestionsMax = 2

  public let retryInterval: Duration
  public private(set) var isPublished = false
  private let id: MemberID
  private let pollInterval: Duration
  private var known = PeerVersions()
  private var questions: [MemberID: (due: Instant, open: Int)] = [:]
  /// What peers have stated before this member's store has listed them.
  private var statements: [MemberID: (release: Release, time: Instant)] = [:]
  private var patienceEnds = Instant.never
  /// When another member last recorded a rule that this member's answers contradict. Older answers
  /// do not count, or two members that reach different peers would overwrite each other for ever.
  private var contradictedAt = Instant.zero
  /// At most one about this member, and one about the cluster.
  private var underWay: Set<Announcement> = []
  private var excludesOlderPeers = false
  private var now = Instant.zero
  private var actions: [Action] = []

  public init(id: MemberID, heartbeatInterval: Duration) {
    (self.id, pollInterval, retryInterval) = (id, heartbeatInterval * 40, heartbeatInterval * 5)
  }

  public var hasEtcd34: Bool { known.hasEtcd34 }
  public var countsTokensFromEntry: Bool { known.countsTokensFromEntry }

  public mutating func step(_ event: Event, _ status: Status, at time: Instant) -> [Action] {
    now = time
    observe(status)
    handle(event)
    for (peer, stated) in statements where known.peers[peer] != nil {
      let answer = VersionAnswer(.release(stated.release))
      known.ended(questionTo: peer, of: stated.time, with: answer)
      statements[peer] = nil
    }
    if exchange(&excludesOlderPeers, with: known.excludesOlderPeers) != excludesOlderPeers {
      actions.append(.excludeOlderPeers(excludesOlderPeers))
    }
    for peer in status.members where peer != id { askIfDue(peer) }
    if status.members.contains(id) { announceWhatIsDue(asLeader: status.isCurrentLeader) }
    return exchange(&actions, with: [])
  }

  private mutating func observe(_ status: Status) {
    let (old, new) = (exchange(&known.state, with: status.versions), status.versions)
    let peers = status.members.filter { $0 != id }
    known.peers = Dictionary(uniqueKeysWithValues: peers.map { ($0, known.peers[$0] ?? .init()) })
    known.own = status.own
    questions = questions.filter { peers.contains($0.key) }
    let hasNewLeader = status.leader != known.leader && status.leader != 0
    known.leader = status.leader
    if hasNewLeader { patienceEnds = min(patienceEnds, now + Self.patience) }
    // The answer of a member with --compatible-with depends on the cluster version.
    if hasNewLeader || (old.clusterVersion, old.downgrade) != (new.clusterVersion, new.downgrade) {
      for peer in peers { doubt(peer) }
    }
    if old.rule != new.rule, known.ruleToRecord(since: contradictedAt) != nil {
      contradictedAt = now
      for peer in peers { ask(peer, by: now + retryInterval) }
    }
  }

  private mutating func handle(_ event: Event) {
    switch event {
    case .tick: break
    case .linkChanged(let peer):
      known.peers[peer]?.hasConnected = true
      doubt(peer)
    case .stated(let release, let peer):
      // etcd 3.4 takes entries over its stream, so it must be recognised even if it cannot be dialled.
      if release.behaviour.needsLegacyAnnouncements { statements[peer] = (release, now) }
    case .answered(let answer, let peer, let time):
      known.ended(questionTo: peer, of: time, with: answer)
      questions[peer]?.open -= 1
      // At the newest cluster version, only a restart can change an answer.
      let mayChange = !known.state.excludesOlderReleases
      guard questions[peer]?.open == 0, mayChange || answer == nil else { return }
      ask(peer, by: time + (mayChange && answer == nil ? retryInterval : pollInterval))
    case .proposalEnded(let announcement, let isApplied):
      underWay.remove(announcement)
      guard isApplied else { return known.proposedRule = nil }
      if case .member(let rule?) = announcement, rule == known.proposedRule {
        known.mayHaveTakeover = false
      }
      if announcement.isAboutMember, !exchange(&isPublished, with: true) {
        actions.append(.published)
      }
    }
  }

  // MARK: - Questions

  private mutating func doubt(_ peer: MemberID) {
    known.peers[peer]?.changedAt = now
    ask(peer, by: .zero)
  }

  private mutating func ask(_ peer: MemberID, by time: Instant) {
    if let due = questions[peer]?.due, time < due { questions[peer]?.due = time }
  }

  private mutating func askIfDue(_ peer: MemberID) {
    let (due, open) = questions[peer] ?? (.zero, 0)
    guard now >= due, open < Self.openQuestionsMax else { return }
    questions[peer] = (.never, open + 1)
    actions.append(.ask(peer))
  }

  // MARK: - Announcements

  private mutating func announceWhatIsDue(asLeader: Bool) {
    guard known.leader != 0, !known.isUndecided || now >= patienceEnds else { return }
    if asLeader, let change = known.versionChange { announce(change) }
    if isPublished, let lost = known.lostVersion { announce(lost) }
    let rule = dueRule
    if !isPublished || rule != nil { announce(.member(rule)) }
  }

  private var dueRule: RecordedRule? {
    let change = known.ruleToRecord(since: contradictedAt)
    if isPublished { return change ?? known.ruleToRepeat }
    // Until it is published, a member may be replaying an outdated membership. But without a cluster
    // version, only the record keeps it from logging password hashes beside etcd 3.4.
    return known.state.decidedVersion == nil && known.hasEtcd34 ? change : nil
  }

  private mutating func announce(_ announcement: Announcement) {
    if underWay.contains(where: { $0.isAboutMember == announcement.isAboutMember }) { return }
    underWay.insert(announcement)
    if case .member(let rule?) = announcement { known.proposedRule = rule }
    actions.append(.propose(announcement, forEtcd34: known.mayHaveEtcd34))
  }
}
