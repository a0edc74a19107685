import ApusActors
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusScheduling
import ApusStorage
import EtcdAPI
import Glibc
import RaftActor
import StoreActor

// Making members' disks, starting processes on them, and ending them.

extension MemberWorld {
  static let valueFileBytes = 1 << 10

  static var logOptions: WriteAheadLog.Options {
    var options = WriteAheadLog.Options()
    // Small, so that segments are cut often.
    options.segmentBytes = 24_576
    options.slackBytes = 8_192
    options.zeroedAheadBytes = 4_096
    options.unsyncedBytesMax = 16_384
    options.sharedBytesMin = 1_024
    options.unsharedWritesMax = 20
    return options
  }

  /// The first start of all members: one committed entry per member, in the log.
  func bootstrap() throws(Violation) {
    let (ids, entries) = firstMembers()
    oracle.bootstrap(entries)
    oracle.ruledCommit = .max
    for id in ids {
      let node = makeNode(id)
      let state = HardState(term: 1, vote: 0, commit: LogIndex(entries.count))
      try createLog(node, state, entries)
      try start(node)
    }
    addClientsAndWatchers()
  }

  func makeNode(_ id: MemberID) -> MemberNode {
    let node = MemberNode(slot: nodes.count, id: id, root: root, seed: random.next())
    if options.hasLongValues { node.files.mirrorSegments(in: node.logDirectory) }
    nodes.append(node)
    for from in blocked.indices { blocked[from].append(false) }
    blocked.append(Array(repeating: false, count: nodes.count))
    return node
  }

  func createLog(
    _ node: MemberNode, _ state: HardState, _ entries: [Entry]
  ) throws(Violation) {
    do {
      let log = try WriteAheadLog.create(
        directory: node.logDirectory,
        metadata: WALMetadata(nodeID: node.id, clusterID: World.cluster),
        options: Self.logOptions, fileSystem: node.files)
      log.append(hardState: state, entries: entries)
      try log.flush(sync: true)
      try log.close()
    } catch {
      throw Violation(.recovery, "the log of \(node.id) cannot be made: \(error)")
    }
  }

  /// Starts a process on what the disks hold, by the steps of a member's start.
  func start(_ node: MemberNode) throws(Violation) {
    node.incarnation += 1
    mkdir(node.folder, 0o700)
    let recovered: (log: WriteAheadLog, recovered: WALRecovered)
    do {
      recovered = try WriteAheadLog.open(
        directory: node.logDirectory, options: Self.logOptions, fileSystem: node.files)
    } catch {
      throw Violation(.recovery, "the log of \(node.id) cannot be opened: \(error)")
    }
    let found = recovered.recovered
    try checkRecovery(node, found)
    node.files.updateMirror()
    let backend = try openBackend(node, found.snapshot)
    recovered.log.places = backend.entryPlaces
    let machine = try Self.load(backend, node.id, found.snapshot, electionTimeout)
    // Read before the state goes to its actor: afterwards it is no longer ours.
    let applied = machine.applied
    let revision = machine.kv.currentRevision
    let membership = machine.membership
    let core = makeCore(node, found, applied: applied, membership)
    let actors = makeActors(node, core, recovered.log, backend, machine)
    let last = found.entries.last?.index ?? found.snapshot.index
    try require(
      applied <= last, .recovery,
      "\(node.id) has stored entry \(applied), its log ends at \(last)")
    try require(
      Int(applied) < oracle.revisions.count && oracle.revisions[Int(applied)] == revision,
      .atomicApply, "\(node.id) has stored entry \(applied) with revision \(revision)")
    node.membership = membership
    node.lastApplied = applied
    node.actors = actors
    trace.note(
      now,
      "\(node.id) starts: term \(found.hardState.term) commit \(found.hardState.commit) base "
        + "\(found.snapshot.index) last \(last) applied \(applied)"
        + (found.tornTail.map { ", torn at \($0.offset): \($0.reason)" } ?? ""))
    queue.add(
      .tick(node.slot, incarnation: node.incarnation),
      at: now + UInt64(draw(1...options.tick)) * 1000)
    collect(node)
  }

  private static func load(
    _ backend: Backend, _ id: MemberID, _ position: SnapshotMetadata, _ electionTimeout: UInt64
  ) throws(Violation) -> sending StateMachine<DiskRecords> {
    do {
      return try StoreLoader.load(
        backend: backend,
        settings: .init(member: id, cluster: World.cluster, maxLearners: 2),
        lessor: Lessor(
          ttlMin: Lessor.ttlMin(electionTimeout: .nanoseconds(electionTimeout)),
          retryPeriod: .nanoseconds(2 * World.second)),
        position: position, failed: { preconditionFailure("the store cannot be read: \($0)") })
    } catch {
      throw Violation(.atomicApply, "the store of \(id) cannot be loaded: \(error)")
    }
  }

  private func openBackend(
    _ node: MemberNode, _ position: SnapshotMetadata
  ) throws(Violation) -> Backend {
    do {
      var options = BackendOptions(mapBytes: 1 << 28, noSync: true)
      // Every other member keeps the workload's short values in files.
      if node.slot % 2 == 0 {
        (options.longValueBytes, options.valueFileBytes) = (1, Self.valueFileBytes)
      }
      let backend =
        try Backend.exists(directory: node.folder)
        ? Backend.open(directory: node.folder, options: options)
        : Backend.create(directory: node.folder, options: options)
      guard backend.progress.consistentIndex < position.index else { return backend }
      let path = MemberNode.receivedPath(position.index, in: node.folder)
      try ReceivedStore.check(path, endsAt: position.index)
      _ = try ReceivedStore.install(path, into: backend)
      return backend
    } catch {
      throw Violation(.snapshotInstall, "the store of \(node.id) cannot be opened: \(error)")
    }
  }

  private func makeCore(
    _ node: MemberNode, _ found: WALRecovered, applied: LogIndex, _ membership: Membership
  ) -> RaftCore {
    var configuration = RaftCore.Configuration(
      id: node.id, electionTicks: options.electionTicks, maxMessageBytes: options.maxMessageBytes,
      maxInflightMessages: options.maxInflightMessages, preVote: options.preVote,
      announcesCommitLazily: true)
    // Some processes behave like etcd, so that clusters are mixed, upgraded and downgraded.
    if !(options.flow.isMixed && chance(1, of: 2)) { configuration.session = random.next() }
    configuration.servesAsLearner = node.servesAsLearner && plant != .learnerKeepsLeader
    if let bytes = options.flow.retainedLogBytes { configuration.retainedBytes = bytes }
    if plant != .applyWaitsForOwnDisk {
      // A small limit is reached often.
      let isSmall = options.flow.drill != .slowMember && chance(1, of: 3)
      configuration.maxApplyAheadBytes = isSmall ? draw(0...2_000) : Limits.applyAheadBytesMax
    }
    return RaftCore(
      configuration: configuration,
      hardState: found.hardState, snapshot: found.snapshot, entries: found.entries,
      applied: applied, confState: membership.confState(applied: applied, entries: found.entries),
      generator: SeededGenerator(seed: random.next()))
  }

  /// Ends a process; with the power, what was not synced is lost in part.
  func crash(_ node: MemberNode, power: Bool, _ reason: String, downtime: UInt64? = nil) {
    trace.note(now, "\(node.id) \(reason)")
    oracle.counts.crashes += 1
    node.stop()
    forgetClients(of: node)
    if !power { reportGone(node, to: nodes.filter { !blocked[node.slot][$0.slot] }) }
    node.pausedUntil = 0
    (node.losesPower, node.losesPowerInCommit) = (false, false)
    // Whoever restarts the process has made room.
    node.files.setFull(false)
    node.files.restart(power: power)
    moveStore(node)
    queue.add(
      .restart(node.slot), at: now + (downtime ?? UInt64(draw(1...4000)) * World.millisecond))
  }
}
