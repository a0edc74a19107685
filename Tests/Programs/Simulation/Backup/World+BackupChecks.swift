import ApusBackup
import ApusBase
import RaftActor
import StoreActor

// What must hold of the archive.

extension World {
  /// Only committed entries are archived.
  func checkWritten(_ segment: Segment, by node: Node) throws(Violation) {
    try checkHistory(segment.name.history, of: node)
    for entry in segment.batches.flatMap(\.entries) {
      try require(
        entry.index <= oracle.highestCommit && oracle.committed[Int(entry.index) - 1] == entry,
        .backup, "\(node.id) archives entry \(entry.index), which is not committed")
    }
  }

  func checkHistory(_ history: HistoryID, of node: Node) throws(Violation) {
    try require(
      backup.own.contains(history), .backup,
      "\(node.id) continues history \(history), which is another cluster's")
    guard !backup.isReconfigured, let recorded = recordedSettings(of: history) else { return }
    try require(
      recorded == node.backup?.settings, .backup,
      "\(node.id) changes history \(history), which has other settings")
  }

  private func recordedSettings(of history: HistoryID) -> HistorySettings? {
    try? backup.target.settingsFiles(of: history).last?.settings
  }

  /// An entry that could be restored still can, unless it is older than the retention window.
  func checkRetention(since before: [String]) throws(Violation) {
    let deleted = Set(before).subtracting(backup.target.paths)
    guard !deleted.isEmpty else { return }
    try require(
      deleted.allSatisfy { path in
        let history = ArchiveName(path: path)?.history ?? ClockSample(path: path)?.folder.history
        return history.map(backup.own.contains) == true
      },
      .backup,
      "files of another cluster were deleted")
    let (ranges, after) = (ownRanges(Catalog(paths: before)), ownRanges(backup.target.catalog))
    for range in ranges {
      let window = recordedSettings(of: range.history)?.retention.wholeMilliseconds ?? 0
      var expired = backup.appliedAt.indices.partitionPoint {
        window > 0 && backup.appliedAt[$0] <= wallClock - window
      }
      // Whatever the clocks say, the newest snapshot stays, with everything after it.
      let newest = Int(
        ranges.last { $0.history == range.history }?.snapshots.last?.position.index ?? 0)
      expired = backup.hadWrongClock && window > 0 ? newest : min(expired, newest)
      guard range.last.index >= expired else { continue }
      let first = max(range.first.index, LogIndex(expired))
      try require(
        after.contains { $0.first.index <= first && $0.last.index >= range.last.index }, .backup,
        "entries \(first) to \(range.last.index) of \(range.history) can no longer be restored")
    }
  }

  /// Restores every point that the catalog offers, and compares it with the cluster's state.
  func checkRestores() throws(Violation) {
    for history in backup.own.sorted() {
      do { try checkTimes(of: history) } catch {
        throw Violation(.backup, "a restore of \(history) to a time fails: \(error)")
      }
    }
    for range in ownRanges(backup.target.catalog) {
      let ends = range.snapshots.dropFirst().map(\.position.index) + [range.last.index]
      for (snapshot, end) in zip(range.snapshots, ends) {
        do {
          try restore(range, from: snapshot, through: end)
        } catch {
          throw Violation(.backup, "the restore from \(snapshot.path) fails: \(error)")
        }
      }
    }
  }

  /// Every time that is not refused leads to an entry that was the cluster's last at about that time.
  private func checkTimes(of history: HistoryID) throws {
    guard let timeline = try HistoryFiles(history, in: backup.target)?.timeline(now: wallClock)
    else { return }
    // The members' monotonic clocks drift.
    let tolerance = SegmentTiming.tolerance * ArchiveTime(1000 + 2 * options.drift) / 1000
    for time in stride(from: wallClock, through: backup.epoch, by: -250) {
      guard let name = timeline.segment(at: time) else { continue }
      let count = Int(try backup.target.lastEntry(at: time, in: name))
      let omitted = backup.appliedAt.indices.dropFirst(count).first {
        oracle.committed[$0].affectsRestore
      }
      try require(
        backup.appliedAt[count - 1] <= time
          && omitted.map { backup.appliedAt[$0] >= time - tolerance } != false, .backup,
        "\(time) leads to entry \(count) of \(backup.appliedAt[count - 1]), in \(name.path)")
    }
  }

  private func restore(_ range: RestorableRange, from snapshot: SnapshotName, through end: LogIndex)
    throws
  {
    var content = Bytes()
    try ArchiveDecoder(path: snapshot.path).decode(backup.target.contents(of: snapshot.path)) {
      content += $0
    }
    guard let number = Self.imageNumber(content) else {
      throw Violation(.backup, "it is not a snapshot")
    }
    let (image, position) = (images[number], snapshot.position)
    let node = Node(slot: 0, id: 0, machine: try load(image, on: nodes[0]), store: image)
    node.chain = image.chain
    try require(
      image.applied == position.index && node.machine.kv.currentRevision == position.revision,
      .backup, "it holds entry \(image.applied), revision \(node.machine.kv.currentRevision)")
    var replay = LogReplay(store: CheckedStore(node, in: self), at: position)
    for name in range.segments where name.last.index > position.index {
      let segment = try backup.target.segment(name)
      if try replay.replay(segment, to: .index(end)) { break }
      try replay.compareHash()
    }
    try require(node.machine.applied == end, .backup, "it ends at entry \(node.machine.applied)")
    try oracle.check(node.machine, chain: node.chain, node.id, .backup)
    oracle.counts.restoredEntries += Int(end - position.index)
  }

  private func ownRanges(_ catalog: Catalog) -> [RestorableRange] {
    catalog.histories.filter { backup.own.contains($0.id) }.flatMap(\.ranges)
  }

  // MARK: - After the faults

  /// The archive must catch up with the cluster, and then stay within one interval of it.
  func healBackup() throws(Violation) {
    guard options.backup != nil, !awaitsRemovedVoter else { return }
    for node in nodes where node.backup?.hasWrongSettings == true {
      crash(node, power: false, "is restarted with the right settings")
    }
    // Ticks and answers that a pause has postponed stay postponed, for up to ten seconds.
    isQuiet = true
    try run(until: now + 10 * Self.second)
    isQuiet = false
    try heal()
    let members = nodes.filter { $0.isRunning && !$0.isRemoved && $0.backup != nil }
    guard let leader = agreedLeader else { throw Violation(.liveness, "the leader is gone") }
    if members.contains(where: { leader.machine.membership.members.map(\.id).contains($0.id) }) {
      try waitForBackup(on: leader)
    }
    if leader.backup != nil { try checkDelay(on: leader) }
    try checkRestores()
    // A predecessor shares its target with the cluster that runs next.
    if leader.backup != nil, !backup.isPredecessor, chance(1, of: 4) { try checkLossIsReported() }
  }

  /// The target is emptied while all members are down.
  private func checkLossIsReported() throws(Violation) {
    for node in nodes where node.isRunning {
      crash(node, power: false, "stops, and loses its backup")
    }
    (backup.target, backup.hadLoss) = (MemoryTarget(), true)
    isQuiet = false
    try heal()
    isQuiet = true
    for _ in 0..<30 {
      let reports = nodes.compactMap { $0.backup?.archiver.status(now: instant(on: $0)) }
      if reports.contains(where: { !$0.losses.isEmpty }) { return }
      try run(until: now + Self.second)
    }
    throw Violation(.backup, "no member reports that the target was emptied")
  }

  private func waitForBackup(on leader: Node) throws(Violation) {
    let index = try writeAndFallQuiet(on: leader)
    for _ in 0..<150 {
      try run(until: now + Self.second)
      // A member with wrong settings may have begun the history.
      for node in nodes where node.backup?.archiver.status(now: instant(on: node)).conflict != nil {
        backup.isReconfigured = true
        try stepArchiver(.request(BackupRequest(.reconfigure)), on: node)
      }
      let status = leader.backup?.archiver.status(now: instant(on: leader))
      let isSettled = status.map { $0.lag == .zero && $0.isRestorable } ?? true
      if isSettled, ownRanges(backup.target.catalog).contains(where: { $0.last.index >= index }) {
        return
      }
    }
    let states = nodes.compactMap { node in
      node.backup.map { "\(node.id): \($0.archiver.status(now: instant(on: node)))" }
    }
    throw Violation(
      .backup,
      "entry \(index) cannot be restored after the faults ended:\n\(states.joined(separator: "\n"))"
    )
  }

  private func checkDelay(on leader: Node) throws(Violation) {
    let index = try writeAndFallQuiet(on: leader)
    // The leader measures the interval with its own clock, which may be slow.
    let interval = UInt64(options.backup?.interval.components.seconds ?? 1) * Self.second
    try run(until: now + interval * 1000 / UInt64(1000 + min(leader.drift, 0)))
    let histories = backup.target.catalog.histories.filter { backup.own.contains($0.id) }
    try require(
      histories.contains { $0.end.index >= index }, .backup,
      "entry \(index) is not archived one interval after the leader applied it")
    // Refusing every time would be safe, but useless.
    guard !backup.hadWrongClock, options.drift == 0,
      let history = histories.last(where: { $0.end.index >= index })
    else { return }
    let timeline = try? HistoryFiles(history.id, in: backup.target)?.timeline(now: wallClock)
    try require(
      timeline?.segment(at: history.end.time) != nil, .backup,
      "the time of entry \(index) is not known")
  }

  /// Returns the last entry that the leader has applied when the clients stop.
  private func writeAndFallQuiet(on leader: Node) throws(Violation) -> LogIndex {
    isQuiet = false
    let (writes, deadline) = (oracle.counts.writes, now + 60 * Self.second)
    while oracle.counts.writes < writes + 3, now < deadline {
      try run(until: now + UInt64(draw(1...500)) * Self.millisecond)
    }
    isQuiet = true
    return leader.machine.applied
  }
}

/// A store under a replay. The oracle checks each entry that it applies, like a member's.
private final class CheckedStore: ReplayStore {
  private let node: Node
  private let world: World

  init(_ node: Node, in world: World) {
    self.node = node
    self.world = world
  }

  var revision: Int64 { node.machine.kv.currentRevision }
  var compactRevision: Int64 { node.machine.kv.compactRevision }
  var needsCommit: Bool { false }

  func adopt(maxLearners: Int, leaseTTLMin: Int64, imitatesOldestEtcd: Bool) {}
  func commit() {}

  func apply(_ entry: Entry) throws {
    node.output.removeAll()
    try node.machine.apply(entry, now: .zero, hasSpace: { _ in true }, output: &node.output)
    try world.oracle.applied(entry, node.output, on: node)
  }

  func hashKV(_ revision: Int64) throws(KVError) -> KeyValueHash {
    try node.machine.kv.hashKV(revision)
  }
}
