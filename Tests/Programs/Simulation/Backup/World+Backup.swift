import ApusBackup
import ApusBase
import RaftActor
import StoreActor

// What the actor around an `Archiver` does, and what goes wrong with its target. Without
// `SimulationOptions.backup`, no member has an archiver.

extension World {
  var wallClock: ArchiveTime { backup.epoch + ArchiveTime(now / Self.millisecond) }

  /// Runs a cluster with the same IDs first, as if this one were its rehearsal. Both then go on.
  func runPredecessor() throws(Violation) {
    guard options.backup?.hasPredecessor == true else { return }
    var earlier = options
    earlier.backup?.hasPredecessor = false
    earlier.seconds = 2
    let predecessor = World(seed: ~seed, options: earlier)
    predecessor.backup.isPredecessor = true
    try predecessor.run()
    backup.target = predecessor.backup.target
    backup.epoch = predecessor.wallClock + 1
    predecessor.isQuiet = chance(3, of: 4)
    backup.predecessor = predecessor
  }

  // MARK: - Inputs

  func startArchiver(_ node: Node, _ log: LogImage) throws(Violation) {
    guard let options = options.backup else { return }
    let isApus = backup.isApus[node.slot] ?? !chance(options.etcdShare, of: 1000)
    backup.isApus[node.slot] = isApus
    // Request IDs carry the time of the start, as those of `RequestIDGenerator` do.
    node.nextRequest = max(node.nextRequest, node.id << 48 | UInt64(wallClock) << 8)
    guard isApus else { return }
    let hasWrongSettings = !isHealing && chance(options.wrongSettings, of: 1000)
    let hasWrongKey = hasWrongSettings && chance(1, of: 2)
    let hours = chance(options.wrongClock, of: 1000) ? draw(-3...3) : 0
    if hours != 0 { backup.hadWrongClock = true }
    var settings = Archiver.Settings(
      member: node.id, cluster: Self.cluster,
      apply: ApplySettings(
        maxLearners: node.machine.settings.maxLearners, leaseTTLMin: node.machine.lessor.ttlMin),
      retention: hasWrongSettings && !hasWrongKey ? .milliseconds(1) : options.retention,
      snapshotInterval: options.snapshotInterval,
      bufferBytes: options.bufferBytes,
      surveyInterval: .nanoseconds(electionTimeout) * options.electionTimeoutsPerSurvey)
    settings.segmentsPerFolder = options.segmentsPerFolder
    settings.paysForRequests = options.isBucket
    settings.interval = options.interval
    if hasWrongKey { settings.keyIDs = ["other"] }
    node.backup = SimulatedBackup.Member(
      archiver: Archiver(
        settings: settings, remembered: backup.remembered[node.id] ?? [],
        generator: SeededGenerator(seed: random.next())),
      settings: settings.shared, hasWrongSettings: hasWrongSettings,
      clockError: ArchiveTime(hours) * 3_600_000,
      batch: Archiver.recoverable(from: log.entries, applied: node.machine.applied))
    try finishBatch(on: node)
  }

  func noteApplied(_ entry: Entry, on node: Node) {
    guard options.backup != nil else { return }
    while backup.appliedAt.count < entry.index { backup.appliedAt.append(wallClock) }
    node.backup?.batch.append(entry)
  }

  /// Passes the entries that the store has applied since the last call to the archiver.
  func finishBatch(on node: Node) throws(Violation) {
    guard let entries = node.backup?.batch, !entries.isEmpty else { return }
    node.backup?.batch = []
    let batch = AppliedBatch(
      entries: entries, time: wallClock + (node.backup?.clockError ?? 0),
      revision: node.machine.kv.currentRevision)
    if plant == .lateEntriesKeepTheirTime {
      try stepArchiver(.probed(began: instant(on: node)), on: node)
    }
    try stepArchiver(.applied(batch, at: instant(on: node)), on: node)
  }

  func tickArchiver(_ node: Node) throws(Violation) {
    if let read = node.backup?.read, node.machine.applied >= read.index || now > read.deadline {
      node.backup?.read = nil
      try stepArchiver(.confirmed(node.machine.applied >= read.index), on: node)
    }
    while let probe = node.backup?.probes.first, node.machine.applied >= probe.index {
      node.backup?.probes.removeFirst()
      try stepArchiver(.probed(began: probe.began), on: node)
    }
    try stepArchiver(nil, on: node)
  }

  func stepArchiver(_ input: Archiver.Input?, on node: Node) throws(Violation) {
    guard node.backup != nil else { return }
    if let input { node.backup?.archiver.step(input, now: instant(on: node)) }
    for action in node.backup?.archiver.takeActions(now: instant(on: node)) ?? [] {
      try perform(action, on: node)
    }
  }

  func instant(on node: Node) -> Instant { Instant(nanoseconds: node.clock(now)) }

  // MARK: - Actions

  private func perform(_ action: Archiver.Action, on node: Node) throws(Violation) {
    let target = backup.target
    switch action {
    case .survey(let survey):
      callTarget(for: node, answer: { .surveyed($0) }) {
        try survey.run(on: target)
      }
    case .writeSettings(let file):
      try checkHistory(file.history, of: node)
      callTarget(for: node, answer: { .settingsWritten($0 ?? false) }) {
        try file.write(to: target)
        return true
      }
    case .writeSegment(let segment, let sample):
      try checkWritten(segment, by: node)
      callTarget(for: node, answer: { .segmentWritten($0 ?? false) }) {
        try sample?.write(to: target)
        try target.store(segment.encoded(), as: segment.name.path)
        return true
      }
    case .writeSnapshot(let write):
      let (name, clockError) = (write.name, node.backup?.clockError ?? 0)
      let image = plant == .snapshotAheadOfItsName ? currentImage(node) : node.backup?.pinned
      guard let image else {
        throw Violation(.backup, "\(node.id) writes a snapshot without a view")
      }
      try checkHistory(name.history, of: node)
      images.append(image)
      let file = ArchiveEncoder(path: name.path).encode(
        Self.imageData(images.count - 1), isLast: true)
      callTarget(for: node, answer: { .snapshotWritten(isStored: $0) }) { [unowned self] in
        try write.run(on: target, now: wallClock + clockError) {
          try target.store(file, as: name.path)
        }
      }
    case .prune(let retention, let file):
      try checkHistory(file.history, of: node)
      let clockError = node.backup?.clockError ?? 0
      callTarget(for: node, deletes: true, answer: { .pruned(isComplete: $0) }) { [unowned self] in
        try retention.prune(target, under: file, now: wallClock + clockError)
      }
    case .merge(let merge):
      callTarget(for: node, deletes: true, answer: { .merged(next: $0) }) {
        try merge.run(on: target)
      }
    case .readBack(let pass):
      callTarget(for: node, answer: { .readBack($0) }) { try pass.run(on: target) }
    case .audit(let audit):
      let clockError = node.backup?.clockError ?? 0
      callTarget(for: node, answer: { .audited($0) }) { [unowned self] in
        try audit.run(on: target) { wallClock + clockError }
      }
    case .remember(let points):
      if plant != .lostBackupIsForgotten { backup.remembered[node.id] = points }
    case .askLeader(let id):
      guard let leader = nodes.first(where: { $0.id == id }), isHealing || chance(9, of: 10),
        let progress = leader.backup?.archiver.status(now: instant(on: leader)).forFollowers
      else { return }
      answer(.leaderReported(progress), to: node, after: delay(options.backup?.latency ?? 0))
    case .askPeers:
      let peers = nodes.filter { $0.id != node.id && $0.isRunning && !$0.isRemoved }
      let answers = peers.filter { _ in isHealing || chance(9, of: 10) }
        .compactMap { $0.backup?.archiver.status(now: instant(on: $0)).held }
      answer(.peersAnswered(answers), to: node, after: delay(options.backup?.latency ?? 0))
    case .probe(let began): node.backup?.probes.append((oracle.ruledCommit, began))
    case .confirm: node.backup?.read = (oracle.ruledCommit, now + 3 * Self.second)
    case .pin:
      node.backup?.pinned = currentImage(node)
      answer(.pinned(node.machine.applied), to: node, after: delay(options.storeCommitDelay))
    case .hash: answer(.hashed(try? node.machine.kv.hashKV(0)), to: node, after: delay(20_000))
    case .report(let event):
      trace.note(now, "backup at \(node.id): \(event)")
      if case .historyBegun(let history) = event { backup.own.insert(history) }
      if case .filesLost(let point) = event, backup.own.contains(point.history) {
        try require(
          backup.hadLoss || backup.hadWrongClock, .backup,
          "\(node.id) wrongly reports that \(point.lossText)")
      }
      if case .gap = event { oracle.counts.backupGaps += 1 }
    }
  }

  private func currentImage(_ node: Node) -> StoreImage {
    StoreImage(node.machine, chain: node.chain)
  }

  private func answer(_ input: Archiver.Input, to node: Node, after delay: UInt64) {
    queue.add(.archiver(node.slot, incarnation: node.incarnation, input), at: now + delay)
  }

  /// Runs `work` after a delay, even if the member has crashed by then. It may fail before, in the
  /// middle of, or after its calls on the target.
  private func callTarget<Value>(
    for node: Node, deletes: Bool = false, answer: @escaping (Value?) -> Archiver.Input,
    _ work: @escaping () throws -> Value
  ) {
    let incarnation = node.incarnation
    let call = { [unowned self] () throws(Violation) in
      let isAway = backup.awayUntil[node.slot, default: 0] > now && !isHealing
      let fails = isAway || chance(options.backup?.failure ?? 0, of: 1000)
      let calls = isAway ? 0 : fails ? draw(0...12) : .max
      let before = deletes ? backup.target.paths : nil
      let result = backup.target.failing(after: calls, at: wallClock, work)
      if let before { try checkRetention(since: before) }
      queue.add(
        .archiver(node.slot, incarnation: incarnation, answer(fails ? nil : result)),
        at: now + delay(options.backup?.latency ?? 0))
    }
    queue.add(.target(call), at: now + delay(options.backup?.latency ?? 0))
  }

  // MARK: - Faults

  func injectBackupFaults() throws(Violation) {
    guard let options = options.backup else { return }
    if strikes(options.outage) {
      let until = now + UInt64(draw(500...10_000)) * Self.millisecond
      let slots = chance(1, of: 3) ? [anyNode.slot] : Array(0..<Self.membersMax)
      for slot in slots { backup.awayUntil[slot] = until }
      trace.note(now, "the target is away for slots \(slots) until \(until / Self.millisecond) ms")
      for node in nodes where chance(options.restartInOutage, of: 1000) {
        let restart = { [unowned self] () throws(Violation) in
          if node.isRunning, !isHealing {
            crash(node, power: false, "is restarted during the outage")
          }
        }
        queue.add(.target(restart), at: until - 1)
      }
    }
    if strikes(options.loss) { loseFiles() }
    if let other = backup.predecessor, other.wallClock < wallClock {
      try other.run(until: other.now + UInt64(wallClock - other.wallClock) * Self.millisecond)
    }
    if strikes(300) { try checkRestores() }
  }

  private func loseFiles() {
    let files = backup.target.paths.compactMap(ArchiveName.init).filter {
      backup.own.contains($0.history)
    }
    guard !files.isEmpty else { return }
    backup.hadLoss = true
    for file in chance(1, of: 8) ? files : [files[draw(0...files.count - 1)]] {
      trace.note(now, "the target loses \(file.path)")
      try? backup.target.delete(file.path)
    }
  }
}
