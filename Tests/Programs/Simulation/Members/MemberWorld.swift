import ApusActors
import ApusBase
import ApusClientAPI
import EtcdAPI
import FoundationEssentials
import Glibc
import RaftActor
import StoreActor

/// The second layer: the real actors of members (`ClientServer` with its services, `RaftNode`, `LogWriter` with the
/// real log, `KVStore`, `BackendWriter` with the real store file) on replayable executors.
///
/// The network, the log's disk and the clocks are simulated; clients' calls come in below HTTP/2. The store's files are real ones
/// in a folder of their own: LMDB's own crash safety is not under test. As large as ``World``, for the same reason.
public final class MemberWorld: SimulatedWorld {
  enum Event: WorldEvent {
    case turn(Int, executor: Int, incarnation: Int)
    case tick(Int, incarnation: Int)
    case deliver(MemberPacket)
    case persisted(Int, incarnation: Int, sequence: UInt64)
    case snapshotSent(Int, incarnation: Int, to: MemberID, succeeded: Bool)
    case compactionPauseEnded(Int, incarnation: Int)
    case announce(Int, incarnation: Int)
    case question(Question, to: Int)
    case questionAnswered(Question, status: Int?, Bytes)
    case gone(MemberID, noticedBy: Int, incarnation: Int)
    case restart(Int)
    case remove(Int, incarnation: Int)
    case client(Int)
    case arrival
    case uploaded(SimulatedCall)
    case timeout(Int, operation: UInt64)
    case watcher(Int)
    case faults
  }

  final class MemberPacket {
    let message: Message
    /// A copy of the file beside a snapshot message, on its way.
    let file: String?

    init(_ message: Message, file: String? = nil) {
      self.message = message
      self.file = file
    }
  }

  public let seed: UInt64
  public internal(set) var options: SimulationOptions
  let plant: Plant?
  var random: SeededGenerator
  public internal(set) var now: UInt64 = 0
  public internal(set) var steps = 0
  public internal(set) var trace: Trace
  var queue = EventQueue<Event>()
  var nodes: [MemberNode] = []
  var blocked: [[Bool]] = []
  var oracle: Oracle
  var writeHistory = WriteHistory()
  var clients: [Client] = []
  var watchers: [Watcher] = []
  /// The call that each client waits for, and each watcher's stream.
  var calls: [Int: SimulatedCall] = [:]
  var streams: [Int: SimulatedCall] = [:]
  /// Of the current operation of each client that sends one.
  var deadlines: [Int: UInt64] = [:]
  var operatorCalls: [(call: SimulatedCall, wish: OperatorWish)] = []
  /// What members have asked each other.
  var questions: [Question] = []
  var isHealing = false
  /// The clients that have had a successful call since the faults ended.
  var servedClients: Set<Int> = []
  var isQuiet = false
  var snapshotTransferTime: UInt64 = 0
  /// What a drill adds to every sync of the WAL.
  var extraSyncTime: UInt64 = 0
  let root: String
  var filesMade = 0
  /// Files of snapshots that were made and not sent yet, by sender, receiver and index.
  var snapshotFiles: [SnapshotFileKey: Bytes] = [:]

  struct SnapshotFileKey: Hashable {
    let from: MemberID
    let to: MemberID
    let index: LogIndex
  }

  public init(seed: UInt64, options: SimulationOptions, plant: Plant? = nil, storyLines: Int = 0) {
    self.seed = seed
    self.options = options
    self.plant = plant
    trace = Trace(linesMax: storyLines)
    random = SeededGenerator(seed: seed)
    oracle = Oracle(
      keys: options.keys,
      ttlMin: Lessor.ttlMin(electionTimeout: .nanoseconds(options.electionTimeout)))
    root = "\(ScratchPlace.path)/apus-simulation-\(getpid())-\(seed)"
  }

  public func run() throws(Violation) {
    mkdir(root, 0o700)
    defer {
      for node in nodes {
        node.stop()
        oracle.counts.sharedSegments += segments(of: node).count
      }
      try? Directory.removeAll(root)
    }
    queue.add(.arrival, at: 200 * World.millisecond)
    try simulate()
  }

  func handle(_ event: Event) throws(Violation) {
    switch event {
    case .turn(let slot, let executor, let incarnation):
      guard let node = live(slot, incarnation, event), let actors = node.actors else { return }
      let thread = actors.executors[executor]
      if thread === actors.logThread, node.logStalledUntil > now {
        return queue.add(event, at: node.logStalledUntil)
      }
      node.isScheduled[executor] = false
      node.clock.set(now)
      if thread === actors.backendThread {
        runBackendTurn(thread, of: node)
      } else {
        thread.runTurn()
      }
      try finishTurn(node)
    case .tick(let slot, let incarnation):
      guard let node = live(slot, incarnation, event) else { return }
      queue.add(.tick(slot, incarnation: incarnation), at: now + UInt64(options.tick) * 1000)
      node.actors?.raft.inbox.send(.tick)
      node.actors?.store.inbox.send(.tick)
      node.actors?.server.inbox.send(.tick)
      try checkContact(of: node)
      tickSpace(of: node)
      if let change = node.bugs?.refusedChanges.popLast() { node.actors?.raft.inbox.send(change) }
      if let held = node.bugs?.nextWatcher() { node.actors?.store.inbox.send(held) }
      collect(node)
    case .deliver(let packet): try deliver(packet, event)
    case .persisted(let slot, let incarnation, let sequence):
      guard let node = live(slot, incarnation, event) else { return }
      node.actors?.raft.inbox.send(.persisted(sequence))
      collect(node)
    case .snapshotSent(let slot, let incarnation, let member, let succeeded):
      guard let node = live(slot, incarnation, event) else { return }
      node.actors?.raft.inbox.send(.snapshotSent(to: member, succeeded: succeeded))
      collect(node)
    case .compactionPauseEnded(let slot, let incarnation):
      guard let node = live(slot, incarnation, event) else { return }
      node.actors?.store.inbox.send(.compactionPauseEnded)
      collect(node)
    case .announce(let slot, let incarnation):
      guard let node = live(slot, incarnation, event) else { return }
      node.actors?.raft.inbox.send(.announcementDue)
      collect(node)
    case .question(let question, let slot): deliver(question, to: slot, event)
    case .questionAnswered(let question, let status, let body):
      guard let node = live(question.from, question.incarnation, event) else { return }
      node.actors?.server.inbox.send(
        .peerResponse(id: question.content.id, status: status, body: body))
      collect(node)
    case .gone(let member, let slot, let incarnation):
      guard let node = live(slot, incarnation, event) else { return }
      let inactive = nodes.filter { $0.actors == nil || blocked[$0.slot][slot] }.map(\.id)
      node.actors?.raft.inbox.send(.unreachable(member))
      node.actors?.raft.inbox.send(.gone(member, inactive: inactive))
      collect(node)
    case .restart(let slot):
      guard nodes[slot].actors == nil, !nodes[slot].isRemoved else { return }
      try start(nodes[slot])
    case .remove(let slot, let incarnation):
      let node = nodes[slot]
      guard node.incarnation == incarnation, node.actors != nil else { return }
      trace.note(now, "\(node.id) stops: it was removed")
      node.isRemoved = true
      node.stop()
      forgetClients(of: node)
    case .client(let client): if client < options.clients { act(client) }
    case .arrival: arrive()
    case .uploaded(let call): finishUpload(of: call)
    case .timeout(let client, let operation): giveUp(client, operation)
    case .watcher(let watcher): act(watcher: watcher)
    case .faults: injectFaults()
    }
  }

  func live(_ slot: Int, _ incarnation: Int, _ event: Event) -> MemberNode? {
    let node = nodes[slot]
    guard node.actors != nil, node.incarnation == incarnation else { return nil }
    if node.pausedUntil > now {
      queue.add(event, at: node.pausedUntil)
      node.deferredUntil = max(node.deferredUntil, node.pausedUntil)
      return nil
    }
    steps += 1
    trace.mix(now ^ UInt64(slot) << 56)
    return node
  }

  /// Gives executors with work a turn to come.
  func collect(_ node: MemberNode) {
    guard let actors = node.actors else { return }
    let delays = [
      20, max(20, options.syncDelay / 8), 20 + options.applyDelay, 50 + options.storeCommitDelay,
      50, 100 + options.storeCommitDelay,
    ]
    for (position, executor) in actors.executors.enumerated()
    where executor.hasWork && !node.isScheduled[position] {
      node.isScheduled[position] = true
      queue.add(
        .turn(node.slot, executor: position, incarnation: node.incarnation),
        at: now + 1_000 + delay(delays[position]))
    }
  }

  /// Sees to what the turn has put out.
  private func finishTurn(_ node: MemberNode) throws(Violation) {
    node.files.updateMirror()
    var failure: String?
    for output in node.outbox.take() {
      if case .logFailed(let reason) = output {
        failure = failure ?? reason
        continue
      }
      // What an ended process would not have done any more is not done.
      if failure == nil { try handle(output, of: node) }
    }
    if let failure {
      // The folder's name is not the same in each run.
      crash(node, power: node.losesPower, "ends: \(failure.replacing(root, with: ""))")
      return
    }
    try checkBudgets(of: node)
    try continueUploads(at: node)
    if let status = node.actors?.store.status {
      try require(
        Int(status.applied) < oracle.revisions.count
          && status.revision == oracle.revisions[Int(status.applied)], .revision,
        "\(node.id) is at revision \(status.revision) after entry \(status.applied)")
      try require(
        status.applied >= node.lastApplied, .pointerOrder,
        "\(node.id) went from entry \(node.lastApplied) to \(status.applied)")
      node.lastApplied = status.applied
      trace.mix(status.applied << 32 ^ UInt64(bitPattern: status.revision))
    }
    collect(node)
  }

  private func handle(_ output: MemberOutput, of node: MemberNode) throws(Violation) {
    switch output {
    case .send(let messages): for message in messages { try send(message, from: node) }
    case .committed(let entries):
      for entry in entries {
        let isNew = entry.index > oracle.highestCommit
        try oracle.commit(entry, at: node.id, now: now, drift: options.drift)
        // A leader without the failover extensions appends proposals in any order.
        if isNew, !options.flow.isMixed { try writeHistory.committed(entry) }
      }
    case .soft(let soft): try became(soft, node)
    case .proposed(let id, let entry):
      // A write may be proposed again. The oracle checks that it is committed only once.
      if oracle.operations[id] == nil { try proposed(id, entry, by: node) }
      try writeHistory.sent(id, now: now)
    case .changeProposed(let payload): try checkCaller(ofChange: payload, at: node)
    case .persisted(let sequence):
      queue.add(
        .persisted(node.slot, incarnation: node.incarnation, sequence: sequence),
        at: now + extraSyncTime + delay(options.syncDelay))
    case .logFailed: break
    case .compacted: oracle.counts.compactions += 1
    case .commitRefused: oracle.counts.refusedCommits += 1
    case .received(let call, let message): try received(message, by: call, from: node)
    case .ended(let call, let status): try ended(call, status, by: node)
    case .ask(let question): ask(question, from: node)
    case .answerPeer(let number, let outcome): answer(questions[Int(number)], outcome)
    case .snapshotMade(let member, let snapshot, let body):
      let key = SnapshotFileKey(from: node.id, to: member, index: snapshot.metadata.index)
      var file: Bytes = []
      while let piece = try? body.next() { file += piece }
      snapshotFiles[key] = file
    case .compactionPause(let time):
      queue.add(
        .compactionPauseEnded(node.slot, incarnation: node.incarnation),
        at: now + UInt64(time.nanoseconds))
    case .announceLater:
      queue.add(
        .announce(node.slot, incarnation: node.incarnation), at: now + World.millisecond)
    case .membership(let membership):
      if membership.confState != node.membership.confState { oracle.counts.membershipChanges += 1 }
      node.membership = membership
      if membership.removed.contains(node.id) {
        queue.add(
          .remove(node.slot, incarnation: node.incarnation), at: now + World.second)
      }
    }
  }

  private func became(_ soft: RaftCore.SoftState, _ node: MemberNode) throws(Violation) {
    trace.note(now, "\(node.id) \(soft.role), leader \(soft.leader), term \(soft.term)")
    node.soft = soft
    guard soft.role == .leader else { return }
    if let known = oracle.leaders[soft.term] {
      try require(
        known == (node.id, node.incarnation), .electionSafety,
        "\(known.member) and \(node.id) lead term \(soft.term)")
      return
    }
    oracle.leaders[soft.term] = (node.id, node.incarnation)
    oracle.counts.elections += 1
  }
}
