import ApusActors
import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusConfiguration
import ApusHTTP
import ApusObservability
import ApusPeerTransport
import RaftActor
import StoreActor

enum AutopilotInput: Sendable {
  /// One heartbeat interval has passed.
  case tick
  /// A request for ``Report/path``.
  case request(PeerRequest)
  /// The report is nil if the request has failed.
  case response(Report?, url: String)
  case shutdownBegan
  /// See ``LeaderFitness/freeBytes``.
  case measuredDisks(freeBytes: Int64?)
  case walLacksSpace
}

/// The actor around ``Autopilot``: observes the member, exchanges reports, and passes decisions to
/// Raft. It runs in manual mode too, because any leader must honour the priorities of others.
actor AutopilotRunner: InboxActor {
  nonisolated let executor: any ActorExecutor
  nonisolated let inbox: Inbox<AutopilotInput>
  private let cluster: ClusterID
  private let raft: RaftNode
  private let store: KVStore
  private let peers: PeerTransport
  private let metrics: MemberMetrics
  private let log: EtcdLogger
  private var autopilot: Autopilot
  private var obstacles: ObstacleLog
  /// No client waits for these IDs, but a change without one would mark the start of a new cluster.
  private var ids: RequestIDGenerator
  private let directory: MemberDirectory
  private let exportThread: ThreadExecutor
  private let electionTimeout: Duration
  private var fitness = LeaderFitness()
  private var objection: String?
  private var measurementDue = Instant.zero
  private var measurementDeadline = Instant.never
  private var walLacksSpaceUntil = Instant.zero

  init(_ wiring: MemberWiring, _ raft: RaftNode, _ store: KVStore, _ peers: PeerTransport) {
    executor = wiring.loop
    inbox = wiring.autopilotInbox
    cluster = wiring.storage.cluster
    self.raft = raft
    self.store = store
    self.peers = peers
    metrics = wiring.metrics
    directory = wiring.configuration.directory
    exportThread = wiring.exportThread
    electionTimeout = wiring.configuration.electionTimeout
    log = wiring.log.named("autopilot")
    autopilot = Autopilot(settings: AutopilotSettings(wiring.configuration))
    ids = RequestIDGenerator(member: ~wiring.storage.member, startedAt: WallClock.now, origin: 1)
    obstacles = ObstacleLog(metrics: metrics.autopilot, log: log)
  }

  func handle(_ input: AutopilotInput) {
    switch input {
    case .tick:
      guard !fitness.isShuttingDown else { return }
      checkFitness()
      if !autopilot.isDormant || objection != nil { step() }
    case .request(let request): respond(to: request)
    case .response(let report, let url): autopilot.responded(report, at: url, now: .now)
    case .shutdownBegan: fitness.isShuttingDown = true
    case .measuredDisks(let freeBytes):
      (fitness.freeBytes, measurementDue) = (freeBytes, .now + electionTimeout)
      measurementDeadline = .never
    case .walLacksSpace: walLacksSpaceUntil = .now + electionTimeout * 10
    }
  }

  private func checkFitness() {
    if Instant.now >= measurementDue { measureDisks() }
    fitness.isDamaged =
      metrics.damage.isDamaged.value != 0 || metrics.damage.isWALDamaged.value != 0
    fitness.isDiskUnresponsive = Instant.now > measurementDeadline
    fitness.hasRefusedWrite = store.status.lacksDiskSpace || Instant.now < walLacksSpaceUntil
    guard fitness.objection != objection else { return }
    objection = fitness.objection
    guard let objection else { return log.info("this member is fit to lead again") }
    log.warn("the leadership will not be moved to this member", ("reason", objection))
  }

  /// On another thread, because a file system that hangs must not block the event loop.
  private func measureDisks() {
    measurementDue = .never
    measurementDeadline = .now + electionTimeout * 10
    exportThread.execute { [inbox, paths = [directory.wal, directory.store]] in
      inbox.send(.measuredDisks(freeBytes: paths.compactMap { Directory.freeBytes(at: $0) }.min()))
    }
  }

  private func observe() -> Observation {
    let stored = store.status
    var observation = Observation(
      raft.status, cluster: cluster, stored.membership,
      applied: (stored.applied, stored.appliedTerm))
    observation.canLead = fitness.objection == nil
    return observation
  }

  private func step() {
    let observation = observe()
    let output = autopilot.step(observation, now: .now)
    if autopilot.unfitToLead != raft.status.unfitToLead {
      raft.inbox.send(.unfitToLead(autopilot.unfitToLead))
    }
    obstacles.note(autopilot.waiting)
    for url in output.polls { poll(url, autopilot.request(observation)) }
    switch output.action {
    case .change(let change): propose(change)
    case .transferLeadership(let successor):
      log.info("moving the leadership to a preferred member", ("to", successor.hex))
      metrics.autopilot.changes.series("transfer").increment()
      raft.inbox.send(.transferLeader(to: successor))
    case nil: break
    }
  }

  private func propose(_ change: MembershipChange) {
    let (kind, member, reason) =
      switch change {
      case .add(let member, _): ("add", member, "it has asked to join")
      case .promote(let member): ("promote", member, "it has caught up")
      case .remove(let member, let reason): ("remove", member, reason.rawValue)
      }
    log.info(
      "changing the membership", ("change", kind), ("member-name", member.name),
      ("member-id", member.id.hex), ("is-learner", member.isLearner), ("reason", reason))
    metrics.autopilot.changes.series(kind).increment()
    var entry = change.confChange
    entry.id = ids.next()
    raft.inbox.send(.changeConfiguration(id: entry.id, payload: entry.encoded()))
  }

  // MARK: - Reports

  private func respond(to request: PeerRequest) {
    if let report = Report(json: request.body) { autopilot.received(report, now: .now) }
    peers.respond(
      id: request.id, status: 200, headers: [HTTPField("Content-Type", "application/json")],
      body: autopilot.report(observe()).json)
  }

  private func poll(_ url: String, _ request: Report) {
    let finish: PeerQuestion.Completion = { [inbox] result in
      inbox.send(.response((try? result.get()).flatMap(Report.init), url: url))
    }
    peers.get(url, path: Report.path, body: request.json) { [peers] result in
      guard (try? result.get())?.status == 404 else { return finish(result) }
      peers.get(url, path: Report.fallbackPath, completion: finish)
    }
  }
}
