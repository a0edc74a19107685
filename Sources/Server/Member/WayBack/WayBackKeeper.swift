import ApusActors
import ApusBase
import ApusBootstrap
import ApusCompatibility
import ApusConfiguration
import ApusDataDirectory
import ApusObservability
import ApusPeerTransport
import ApusStorage
import RaftActor
import StoreActor
import Synchronization

enum WayBackInput: Sendable {
  case tick
  /// The store answers a request, or is about to compact records that the database lacks.
  case pinned(PinnedStore?)
  case diskFull
  /// The member begins to write a second copy of its store.
  case secondStore
  /// An automatic defragmentation waits for this much more space.
  case spaceWanted(bytes: Int64)
}

/// Keeps the ``EtcdFiles`` up to date while `--compatible-with` or a downgrade asks for them.
///
/// None of its failures stops the member. After a failed export, the older database and a longer WAL
/// still suffice for etcd. Only a full disk makes it give both up.
///
/// It does so when less than 80 MB is free, and for a defragmentation or a snapshot. A
/// defragmentation can fail before that, and must then be repeated. The files that a stalled
/// watcher pins can take the space that the export needs. The export is verified without
/// throttling, perhaps from the page cache, and not at a stop.
actor WayBackKeeper: InboxActor {
  static let period: Duration = .milliseconds(300)
  private static let commitPollInterval: Duration = .milliseconds(50)
  /// Each one keeps the store from reusing pages. Beyond this, the next update is a rewrite.
  private static let pinsMax = 8

  nonisolated let executor: any ActorExecutor
  nonisolated let inbox: Inbox<WayBackInput>
  private let runtime: any ProtocolRuntime
  private let target: WayBackTarget
  private let layout: MemberDirectory
  private let files: EtcdFiles
  private let writer: DatabaseWriter
  private let store: KVStore
  private let backend: Backend
  private let commitAtStart: LogIndex
  private let quotaBytes: Int64
  private let wal: LogWriter
  private let metrics: WayBackMetrics
  private let log: EtcdLogger
  /// The age of the database that this process found, if there was one.
  private let ageAtStart: Duration
  private var schedule: ExportSchedule
  /// Does the file operations. It is started when it is first needed.
  private var thread: ThreadExecutor?
  /// Whether the WAL retains its segments for etcd.
  private let retains: Atomic<Bool>
  private var pins: [PinnedStore] = []
  private var awaitsPin = false
  /// Whether the last export has been deleted or replaced.
  private var isDatabaseLost = false
  private var isBusy = false
  private var mustYieldSpace = false
  private var isDatabaseDamaged = false
  private var needsSecondStore = false
  private let scrubInterval: Duration
  private var scrubbedAt = Instant.now

  /// Must be created before Raft starts.
  init(_ wiring: MemberWiring, _ store: KVStore, _ wal: LogWriter) {
    executor = wiring.loop
    inbox = wiring.wayBackInbox
    log = wiring.log.named("way-back")
    runtime = LoopRuntime(loop: wiring.loop, dialing: wiring.security.dialing, log: log)
    target = wiring.configuration.wayBack.target
    layout = wiring.configuration.directory
    files = EtcdFiles(layout)
    writer = DatabaseWriter(wiring, log: log)
    let quota = Int64(wiring.configuration.quotaBackendBytes)
    quotaBytes = quota > 0 ? quota : .max
    scrubInterval = wiring.configuration.repair.scrubInterval
    self.store = store
    self.wal = wal
    metrics = wiring.metrics.wayBack
    ageAtStart = files.age ?? .zero
    schedule = ExportSchedule(ageMax: wiring.configuration.wayBack.databaseAgeMax)
    backend = wiring.storage.backend
    commitAtStart = wiring.storage.hardState.commit
    retains = Atomic(files.areNeeded(with: target))
    if isRetaining { wal.retainForEtcd(true) }
    metrics.listKeptFiles { [layout] in KeptFiles(layout).paths }
    inbox.send(.tick)
  }

  private nonisolated var isRetaining: Bool { retains.load(ordering: .relaxed) }

  func handle(_ input: WayBackInput) {
    switch input {
    case .diskFull: mustYieldSpace = isRetaining
    case .spaceWanted(let bytes):
      if isRetaining, metrics.databaseBytes.value >= bytes { mustYieldSpace = true }
    case .secondStore: needsSecondStore = isRetaining
    case .pinned(let pin):
      let isWanted = isRetaining && (awaitsPin || !schedule.isFailing) && pins.count < Self.pinsMax
      awaitsPin = false
      guard let pin, isWanted else { return }
      pins.append(pin)
    case .tick: break
    }
    let membership = store.status.membership
    let release = target.release(in: membership.versions)
    report(release, membership)
    guard !isBusy, release != nil || isRetaining else { return }
    isBusy = true
    runtime.spawn { await self.step() }
  }

  /// Leaves every write in the database. It blocks, and the member's threads must have stopped.
  nonisolated func finish() {
    let status = store.status
    guard isRetaining, status.applied >= commitAtStart else { return }
    do { try writer.finish(removedThrough: status.compactRevision) } catch {
      log.warn(
        "etcd's database lacks the last changes. etcd replays them from the WAL, but a copy of the "
          + "file alone is not a complete backup", ("path", layout.etcdStore), ("error", "\(error)")
      )
    }
  }

  private func report(_ release: Release?, _ membership: Membership) {
    let stored = schedule.exported?.membership.versions
    metrics.state = release.map { release in
      WayBackMetrics.State(
        release: release.minorText,
        isOpen: !isDatabaseLost && stored?.admits(release) == true
          && membership.versions.admits(release),
        storageVersion: stored?.decidedVersion?.description)
    }
    let age = schedule.age(at: runtime.now) + (stored == nil ? ageAtStart : .zero)
    metrics.databaseAge.set(isRetaining ? age.components.seconds : 0)
    metrics.replayBytes.set(isRetaining ? schedule.missingBytes(at: store.status.appliedCost) : 0)
    metrics.isExportFailing.set(release != nil && schedule.isFailing)
  }

  private func step() async {
    defer { isBusy = false }
    await checkDatabase()
    do {
      let status = store.status
      // The entries that are being replayed may begin a downgrade, and would outdate an export.
      let hasReplayed = status.applied >= commitAtStart
      if hasReplayed, target.release(in: status.membership.versions) == nil {
        return try await close(because: "--compatible-with is off")
      }
      let space = try await onDisk { $0.space }
      let isFull =
        mustYieldSpace || status.lacksDiskSpace || space.isNeededByMember
        || needsSecondStore && !space.fitsSecondStore
      needsSecondStore = false
      if isFull, isRetaining {
        try await close(because: "the disk is nearly full")
        return schedule.failed(hasWritten: false, now: runtime.now)
      }
      // If its record is gone too, the store was outvoted, or a restore has replaced the directory.
      if isDatabaseLost, try await !onDisk({ [files] _ in try files.areMaintained }) {
        return pins = []
      }
      try await scrubIfDue()
      let needsRewrite =
        schedule.isFailing
        ? false : try await onDisk { try $0.needsRewrite(compactedAt: status.compactRevision) }
      guard pins.isEmpty else {
        for _ in pins.indices { try await export(pins.removeFirst()) }
        return
      }
      let point = ExportSchedule.Point(
        index: status.applied, entryBytes: status.appliedCost, membership: status.membership,
        alarms: status.alarms, generation: backend.generation)
      // What etcd replays counts against its quota.
      let bytesMax = min(space.walFreeBytes, quotaBytes / 16)
      guard hasReplayed,
        schedule.isDue(at: point, bytesMax: bytesMax, now: runtime.now) || needsRewrite,
        !awaitsPin
      else { return }
      if !isRetaining { try await reopen(status) }
      awaitsPin = true
      store.inbox.send(.exportForEtcd { [inbox] in inbox.send(.pinned($0)) })
    } catch {
      pins = []
      let lacksSpace = error is DatabaseWriter.NoSpace
      failed("\(error)", hasWritten: !lacksSpace)
      // Any other error may come from the store.
      if isDatabaseDamaged { try? await close(because: "it is damaged", trustsStore: lacksSpace) }
    }
  }

  private func reopen(_ status: StoreStatus) async throws {
    try await onDisk {
      // Snapshots that were received meanwhile may take the space.
      try $0.close(isStoreIntact: status.valueDamage == nil)
      try $0.requireSpace()
    }
    guard !status.lacksDiskSpace else {
      throw DatabaseWriter.NoSpace(needed: status.sizeInUseBytes)
    }
    retains.store(true, ordering: .relaxed)
    await withCheckedContinuation { waiter in wal.retainForEtcd(true) { waiter.resume() } }
  }

  /// A loss counts as a failure, so that the next export pauses while files are still being copied.
  /// A check that fails proves nothing, and the next step repeats it.
  private func checkDatabase() async {
    guard let isLost = try? await onDisk({ try $0.isDatabaseLost() }) else { return }
    if isLost, !isDatabaseLost { failed("the file was deleted or replaced", hasWritten: false) }
    isDatabaseLost = isLost
  }

  /// etcd has no checksums, so it would serve whatever the file holds.
  private func scrubIfDue() async throws {
    guard scrubInterval > .zero, runtime.now - scrubbedAt >= scrubInterval,
      isRetaining, schedule.exported != nil || schedule.isFailing, !isDatabaseLost
    else { return }
    defer { scrubbedAt = runtime.now }
    guard let damage = try await onDisk({ $0.scrub() }) else { return }
    log.warn(
      "etcd's database fails verification, so the member writes it anew", ("error", damage.reason))
    isDatabaseDamaged = damage.isProven
    schedule.databaseRemoved()
    // The next attempt may be minutes away.
    if isDatabaseDamaged, schedule.isFailing {
      try await onDisk { try $0.requireSpace() }
      try await close(because: "it is damaged", trustsStore: false)
    }
  }

  private func failed(_ reason: String, hasWritten: Bool) {
    if !schedule.isFailing {
      log.warn(
        "failed to update etcd's database; the member keeps serving and will try again",
        ("path", layout.etcdStore), ("error", reason))
    }
    schedule.failed(hasWritten: hasWritten, now: runtime.now)
  }

  /// etcd can start after a crash between any two of these steps.
  private func export(_ pin: PinnedStore) async throws {
    let (began, position) = (runtime.now, pin.snapshot.metadata)
    let point = ExportSchedule.Point(
      index: position.index, entryBytes: pin.appliedCost, membership: pin.membership,
      alarms: pin.alarms, generation: pin.source.generation)
    while try await !isDurable(position.index) {
      if mustYieldSpace || store.status.lacksDiskSpace { throw StorageError("the disk is full") }
      try await runtime.sleep(for: Self.commitPollInterval)
    }
    let newBytes = schedule.missingBytes(at: point.entryBytes)
    try await onDisk { try $0.update(with: pin, newBytes: newBytes) }
    isDatabaseDamaged = false
    // A snapshot in the founding term is the sign of a restore.
    if position.term > Term.founding, isDatabaseLost || schedule.needsSnapshot(at: point) {
      try await onDisk { [files] _ in try files.write(pin.snapshot) }
      guard await wal.recordEtcdSnapshot(position) else { throw StorageError("the disk is full") }
      try await onDisk { [files] _ in files.removeRaftSnapshots(before: position.index) }
      schedule.recordedSnapshot(at: point)
    }
    isDatabaseLost = false
    schedule.succeeded(
      at: point, missedSince: store.status.applied > point.index ? began : nil, now: runtime.now)
  }

  /// An export includes entries that are only in memory so far. Neither program may find a database
  /// or a snapshot record that is ahead of the other files.
  private func isDurable(_ index: LogIndex) async throws -> Bool {
    let stored = try await onDisk { [backend] _ in backend.progress.consistentIndex }
    return stored >= index ? await wal.syncCommit(through: index) : false
  }

  private func close(because reason: String, trustsStore: Bool = true) async throws {
    let isIntact = trustsStore && store.status.valueDamage == nil
    try await onDisk { try $0.close(isStoreIntact: isIntact) }
    wal.retainForEtcd(false)
    retains.store(false, ordering: .relaxed)
    (pins, mustYieldSpace, isDatabaseLost, isDatabaseDamaged) = ([], false, false, false)
    schedule.databaseRemoved()
    log.warn(
      "removed etcd's database, so etcd cannot start on this directory now",
      ("path", layout.etcdStore), ("reason", reason))
  }

  private func onDisk<Value: Sendable>(
    _ work: @escaping @Sendable (DatabaseWriter) throws -> Value
  ) async throws -> Value {
    let thread = try self.thread ?? ThreadExecutor(name: "apus-way-back")
    self.thread = thread
    return try await thread.perform { [writer] in Result { try work(writer) } }.get()
  }
}
