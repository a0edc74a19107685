import ApusBase
import ApusCompatibility

/// Three members that share one log. Apus members run the real ``VersionCore``. Raft, the network and
/// etcd are reduced to what matters for versions.
struct VersionCluster {
  enum Condition { case running, hung, stopped }

  struct Member {
    var program: MemberProgram
    var state = VersionState()
    var condition = Condition.stopped
    var hasStarted = false
    /// Whether it runs an older etcd on an export that was made while the others ran.
    var isLoneExport = false
    /// Whether it got its program while a member was silent, and they have not all caught up since.
    var wasSwappedUnseen = false
    /// Whether it got its program while it lacked entries, and the members have not all caught up since.
    var replaysForeignEntries = false
    /// How many entries of ``log`` it has applied.
    var applied = 0
    /// Nil unless a process of Apus exists.
    var core: VersionCore?
    /// Whether its process of etcd has published itself.
    var isPublished = false
    var excludesOlderPeers = false
    /// The events that its process is to get, in the order of their times.
    var inbox: [(time: Instant, event: VersionCore.Event)] = []
    /// The latest answer of each peer to its process.
    var heard: [Int: VersionAnswer] = [:]
    /// The leader that it knew at its last event.
    var knownLeader: Int?

    var rules: Behaviour { program.etcd?.behaviour ?? state.applyRules }
  }

  enum Entry: Hashable {
    case announcement(Announcement, Form, isByApus: Bool)
    case downgrade(DowngradeInfo)
    /// A write whose result depends on the rules, with those under which it has been applied.
    case write(byApus: [Behaviour], byEtcd: [Behaviour])
  }

  enum Form { case legacy, current, both }

  static let tick = Duration.milliseconds(500)
  private static let requestTimeout = Duration.seconds(7)
  private static let roundTrip = Duration.milliseconds(1)

  let plant: VersionPlant?
  var members: [Member] = []
  /// The committed entries that some member has yet to apply.
  var log: [Entry] = []
  var leader: Int?
  /// The member opposite the broken link.
  var cut: Int?
  /// Whether the two members opposite each one exchange Raft messages.
  private(set) var links = [false, false, false]
  private(set) var now = Instant.zero + .seconds(1)
  /// The announcements and the faults since the last step.
  var announcements = 0
  var faults: [VersionFault] = []
  var lastStep = VersionStep.heal
  var steppedAt = Instant.zero

  init(plant: VersionPlant?) { self.plant = plant }

  func takesPart(_ member: Int) -> Bool {
    leader.map { $0 == member || links[3 - $0 - member] } ?? false
  }

  var hasSilence: Bool { cut != nil || members.contains { $0.condition != .running } }

  func reaches(_ member: Int, _ peer: Int) -> Bool {
    members[peer].condition == .running && cut != 3 - member - peer
  }

  // MARK: - Processes

  mutating func stop(_ member: Int) {
    (members[member].condition, members[member].core, members[member].inbox) = (.stopped, nil, [])
    (members[member].excludesOlderPeers, members[member].knownLeader) = (false, nil)
    members[member].heard = [:]
    connect()
  }

  mutating func start(_ member: Int, _ program: MemberProgram) -> Bool {
    guard members[member].state.admits(program.etcd ?? .ownRules) else { return false }
    stop(member)
    (members[member].program, members[member].condition) = (program, .running)
    (members[member].hasStarted, members[member].isPublished) = (true, false)
    guard program.etcd == nil else { return true }
    members[member].core = VersionCore(id: MemberID(member + 1), heartbeatInterval: Self.tick / 5)
    return true
  }

  /// Lets one tick pass.
  mutating func advance() {
    connect()
    for member in members.indices where members[member].condition == .running {
      send(.tick, to: member)
    }
    decideAsEtcd()
    let end = now + Self.tick
    while announcements <= VersionFault.announcementsMax {
      let due = members.indices.filter { members[$0].condition == .running }
        .compactMap { member in members[member].inbox.first.map { (time: $0.time, member) } }
      guard let (time, member) = due.min(by: { $0.time < $1.time }), time < end else { break }
      now = max(now, time) + .microseconds(1)
      handle(members[member].inbox.removeFirst().event, at: member)
    }
    now = max(now, end)
  }

  private mutating func send(
    _ event: VersionCore.Event, to member: Int, after delay: Duration = .zero
  ) {
    guard members[member].core != nil else { return }
    let time = now + delay
    let place = members[member].inbox.firstIndex { $0.time > time } ?? members[member].inbox.count
    members[member].inbox.insert((time, event), at: place)
  }

  private mutating func handle(_ event: VersionCore.Event, at member: Int) {
    var status = VersionCore.Status()
    (status.members, status.versions) = ([1, 2, 3], members[member].state)
    status.own = members[member].program.report(in: status.versions)
    status.leader = takesPart(member) ? MemberID((leader ?? 0) + 1) : 0
    status.isCurrentLeader = leader == member
    let actions = members[member].core?.step(plant?.spoil(event) ?? event, status, at: now) ?? []
    var proposals = plant?.extraRule(status).map { [(Announcement.member($0), false)] } ?? []
    for action in actions {
      switch action {
      case .ask(let peer): ask(Int(peer) - 1, by: member)
      case .propose(let announcement, let forEtcd34): proposals.append((announcement, forEtcd34))
      case .published: break
      case .excludeOlderPeers(let isOn):
        members[member].excludesOlderPeers = isOn
        connect()
      }
    }
    for (announcement, forEtcd34) in proposals {
      let isApplied = takesPart(member)
      if isApplied, plant?.drops(announcement, status) != true {
        append(.announcement(announcement, forEtcd34 ? .both : .current, isByApus: true))
      }
      let delay = isApplied ? Self.roundTrip : Self.requestTimeout + Self.tick
      send(.proposalEnded(announcement, isApplied: isApplied), to: member, after: delay)
    }
  }

  private mutating func ask(_ peer: Int, by member: Int) {
    let other = members[peer]
    var answer = VersionAnswer(
      other.program.report(in: other.state), clusterVersion: other.state.version)
    answer.isNewestEtcd =
      other.program.etcd == .ownRules && !members[member].state.excludesOlderReleases
    let isAnswered = reaches(member, peer)
    if isAnswered { members[member].heard[peer] = answer }
    send(
      .answered(isAnswered ? answer : nil, by: MemberID(peer + 1), askedAt: now), to: member,
      after: isAnswered || other.condition == .stopped ? Self.roundTrip : Self.requestTimeout)
  }

  // MARK: - Raft

  /// Opens and closes the links, elects a leader if need be, and lets its followers catch up.
  private mutating func connect() {
    for link in 0..<3 {
      let (one, other) = ((link + 1) % 3, (link + 2) % 3)
      let ends = [(one, other), (other, one)]
      let isOpen = ends.allSatisfy { reaches($0, $1) && !refuses($0, $1, isOpen: links[link]) }
      guard exchange(&links[link], with: isOpen) != isOpen else { continue }
      for (member, peer) in ends {
        send(.linkChanged(MemberID(peer + 1)), to: member)
        let release = members[peer].program.etcd ?? .ownRules
        if isOpen { send(.stated(release, by: MemberID(peer + 1)), to: member) }
      }
    }
    let candidates = members.indices.filter {
      (links[($0 + 1) % 3] || links[($0 + 2) % 3]) && members[$0].applied == log.count
    }
    if !candidates.contains(leader ?? -1) { leader = candidates.first }
    catchUp()
  }

  /// The minimum version of peers counts only for new streams.
  private func refuses(_ member: Int, _ peer: Int, isOpen: Bool) -> Bool {
    let own = members[member]
    return own.program.etcd == nil && members[peer].program.isOlderEtcd
      && (own.excludesOlderPeers || !isOpen && own.state.excludesOlderReleases)
  }

  mutating func append(_ entry: Entry) {
    if case .announcement = entry { announcements += 1 }
    log.append(entry)
    catchUp()
    compareRules()
  }

  private mutating func catchUp() {
    let isBehind = members.indices.contains { takesPart($0) && members[$0].applied < log.count }
    for member in members.indices { catchUp(member) }
    guard isBehind else { return }
    for case .write(let byApus, let byEtcd) in log
    where !Self.agree(byApus, byEtcd.isEmpty ? [] : byEtcd + etcdRules) {
      record(.replayDiffers)
    }
  }

  private mutating func catchUp(_ member: Int) {
    let known = takesPart(member) ? leader : nil
    let hasNewLeader = exchange(&members[member].knownLeader, with: known) != known
    if hasNewLeader || known != nil && members[member].applied < log.count {
      send(.tick, to: member, after: Self.roundTrip / 2)
    }
    while known != nil, members[member].applied < log.count {
      apply(members[member].applied, at: member)
      members[member].applied += 1
    }
  }

  private mutating func apply(_ index: Int, at member: Int) {
    let etcd = members[member].program.etcd
    switch log[index] {
    case .downgrade(let info): members[member].state.downgrade = info
    case .write(var byApus, var byEtcd):
      if etcd == nil {
        byApus.append(members[member].rules)
      } else {
        byEtcd.append(members[member].rules)
      }
      log[index] = .write(byApus: byApus, byEtcd: byEtcd)
    case .announcement(let announcement, let form, let isByApus):
      switch announcement {
      case .member(let rule?) where etcd == nil: members[member].state.rule = rule
      case .member: break
      case .clusterVersion(let version): members[member].state.clusterVersion = version.description
      case .endOfDowngrade:
        members[member].state.downgrade = DowngradeInfo(isEnabled: false, targetVersion: "")
      }
      guard let etcd else { return }
      let isReadable =
        form == .legacy ? etcd < Release(3, 7) : form == .both || etcd >= Release(3, 5)
      if !isReadable || !members[member].state.admits(etcd) {
        record(isByApus ? .etcdExits : .etcdEndsEtcd)
      }
    }
  }

  // MARK: - etcd

  /// Each etcd publishes itself once it has a leader, and a leader of etcd decides the cluster version
  /// (`UpdateClusterVersionIfNeeded` and `CancelDowngradeIfNeeded` in server/etcdserver/version/monitor.go).
  private mutating func decideAsEtcd() {
    for member in members.indices where takesPart(member) {
      guard let etcd = members[member].program.etcd else { continue }
      let form = etcd < Release(3, 6) ? Form.legacy : .current
      let isNew = !exchange(&members[member].isPublished, with: true)
      let due = (isNew ? [.member(nil)] : []) + (leader == member ? versionChange(by: member) : [])
      for announcement in due { append(.announcement(announcement, form, isByApus: false)) }
    }
  }

  private func versionChange(by leader: Int) -> [Announcement] {
    let state = members[leader].state
    let all = members.indices.filter { $0 == leader || reaches(leader, $0) }
      .map { members[$0].program.report(in: members[$0].state).version }
    guard all.count == 3, let lowest = all.min() else {
      return state.version == nil ? [.clusterVersion(.undecided)] : []
    }
    guard let version = state.version else { return [.clusterVersion(lowest)] }
    guard let target = state.downgrade.flatMap({ Release($0.targetVersion) }) else {
      return version < lowest ? [.clusterVersion(lowest)] : []
    }
    if version != target { return [.clusterVersion(target)] }
    return all.allSatisfy { $0 == target } ? [.endOfDowngrade] : []
  }
}
