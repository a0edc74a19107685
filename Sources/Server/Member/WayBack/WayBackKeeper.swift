import ApusActors
import ApusBase
import ApusBootstrap
import ApusConfiguration
import ApusDataDirectory
import ApusObservability
import ApusPeerTransport
import ApusStorage
import RaftActor
import StoreActor

enum WayBackInput: Sendable {
  case tick
  /// A snapshot was installed, or a defragmentation has erased old values.
  case storeRewritten
  case diskFull
}

/// Keeps the ``EtcdFiles`` up to date while `--compatible-with` or a downgrade asks for them.
///
/// None of its failures stops the member. After a failed export, the older database and a longer WAL
/// still suffice for etcd. Only a full disk makes it give both up.
actor WayBackKeeper: InboxActor {
  static let period: Duration = .milliseconds(300)
  private static let commitPollInterval: Duration = .milliseconds(50)

  nonisolated let executor: any ActorExecutor
  nonisolated let inbox: Inbox<WayBackInput>
  private let runtime: any ProtocolRuntime
  private let target: WayBackConfiguration.Target
  private let layout: MemberDirectory
  private let files: EtcdFiles
  private let store: KVStore
  private let backend: Backend
  private let commitAtStart: LogIndex
  private let wal: LogWriter
  private let metrics: WayBackMetrics
  private let log: EtcdLogger
  /// The age of the database that this process found, if there was one.
  private let ageAtStart: Duration
  private var schedule: ExportSchedule
  /// Does the file operations. It is started when it is first needed.
  private var thread: ThreadExecutor?
  /// Whether the WAL retains its segments for etcd.
  private var isRetaining: Bool
  private var lastExport: EtcdFiles.Fingerprint?
  /// Whether the last export has been deleted or replaced.
  private var isDatabaseLost = false
  private var isBusy = false
  private var hasDiskRefused = false

  /// Must be created before Raft starts.
  init(_ wiring: MemberWiring, _ store: KVStore, _ wal: LogWriter) {
    executor = wiring.loop
    inbox = wiring.wayBackInbox
    log = wiring.log.named("way-back")
    runtime = LoopRuntime(loop: wiring.loop, dialing: wiring.security.dialing, log: log)
    target = wiring.configuration.wayBack.target
    layout = wiring.configuration.directory
    files = EtcdFiles(layout)
    self.store = store
    self.wal = wal
    metrics = wiring.metrics.wayBack
    ageAtStart = files.age ?? .zero
    schedule = ExportSchedule(ageMax: wiring.configuration.wayBack.databaseAgeMax)
    backend = wiring.storage.backend
    commitAtStart = wiring.storage.hardState.commit
    let retains = files.areNeeded(with: target)
    isRetaining = retains
    if retains { wal.retainForEtcd(true) }
    inbox.send(.tick)
  }

  func handle(_ input: WayBackInput) {
    switch input {
    case .storeRewritten: schedule.request()
    case .diskFull: hasDiskRefused = isRetaining
    case .tick:
      let membership = store.status.membership
      let release = target.release(in: membership)
      report(release, membership)
      guard !isBusy, release != nil || isRetaining else { return }
      isBusy = true
      runtime.spawn { await self.step() }
    }
  }

  private func report(_ release: Release?, _ membership: Membership) {
    let stored = schedule.exported?.point.membership
    metrics.state = release.map { release in
      WayBackMetrics.State(
        release: release.minorText,
        isOpen: !isDatabaseLost && stored?.admits(release) == true && membership.admits(release),
        storageVersion: stored?.decidedVersion?.description)
    }
    let age = schedule.age(at: runtime.now) + (stored == nil ? ageAtStart : .zero)
    metrics.databaseAge.set(isRetaining ? age.components.seconds : 0)
    metrics.databaseBytes.set(schedule.exported?.fileBytes ?? 0)
    metrics.isExportFailing.set(release != nil && schedule.isFailing)
  }

  private func step() async {
    defer { isBusy = false }
    await checkDatabase()
    do {
      let status = store.status
      // The entries that are being replayed may begin a downgrade, and would outdate an export.
      let hasReplayed = status.applied >= commitAtStart
      if hasReplayed, target.release(in: status.membership) == nil {
        return try await close(because: "--compatible-with is off")
      }
      let space = try await onDisk { [layout] in
        ExportSpace(
          storeBytes: status.sizeInUseBytes, databaseBytes: $0.databaseBytes,
          freeBytes: Directory.freeBytes(at: layout.snapshots) ?? .max,
          walFreeBytes: Directory.freeBytes(at: layout.wal) ?? .max)
      }
      let isFull = hasDiskRefused || status.lacksDiskSpace || space.isNeededByMember
      if isFull, isRetaining {
        try await close(because: "the disk is nearly full")
        return schedule.failed(hasWritten: false, now: runtime.now)
      }
      // If its record is gone too, the store was outvoted, or a restore has replaced the directory.
      if isDatabaseLost, try await !onDisk({ $0.areMaintained }) { return }
      let point = ExportSchedule.Point(
        index: status.applied, entryBytes: status.appliedCost, membership: status.membership,
        alarms: status.alarms)
      guard hasReplayed,
        schedule.isDue(at: point, walFreeBytes: space.walFreeBytes, now: runtime.now)
      else { return }
      guard !isFull, space.freeBytes >= space.bytesForExport else {
        if !isRetaining { try await onDisk { $0.removeReceivedStores(through: status.applied) } }
        let needed = NumberText.size(space.bytesForExport)
        return failed("the disk needs \(needed) of free space", hasWritten: false)
      }
      try await export(point)
    } catch {
      try? await onDisk { $0.removeDraft() }
      failed("\(error)", hasWritten: true)
    }
  }

  /// A loss counts as a failure, so that the next export pauses while files are still being copied.
  /// A check that fails proves nothing, and the next step repeats it.
  private func checkDatabase() async {
    guard let lastExport, let isInPlace = try? await onDisk({ try $0.confirm(lastExport) })
    else { return }
    if !isInPlace, !isDatabaseLost { failed("the file was deleted or replaced", hasWritten: false) }
    isDatabaseLost = !isInPlace
  }

  private func logKept(_ path: String?) {
    guard let path else { return }
    log.warn(
      "kept etcd's former database, which may hold other data; delete it if you do not need it",
      ("path", path))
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
  private func export(_ seen: ExportSchedule.Point) async throws {
    let began = runtime.now
    schedule.began()
    isRetaining = true
    await withCheckedContinuation { waiter in wal.retainForEtcd(true) { waiter.resume() } }
    let pinned = await withCheckedContinuation { waiter in
      store.inbox.send(.exportForEtcd { waiter.resume(returning: $0) })
    }
    guard let (snapshot, source) = pinned else { return schedule.request() }
    let position = snapshot.metadata
    let bytes = try await onDisk { try $0.writeDraft(of: source) }
    while try await !isDurable(position.index) {
      if hasDiskRefused || store.status.lacksDiskSpace { throw StorageError("the disk is full") }
      try await runtime.sleep(for: Self.commitPollInterval)
    }
    let published = try await onDisk { try $0.publishDraft() }
    lastExport = published.export
    logKept(published.kept)
    // A snapshot in the founding term is the sign of a restore.
    if position.term > Term.founding {
      try await onDisk { try $0.write(snapshot) }
      guard await wal.recordEtcdSnapshot(position) else { throw StorageError("the disk is full") }
      try await onDisk { $0.removeRaftSnapshots(before: position.index) }
    }
    try await onDisk { $0.removeReceivedStores(through: position.index) }
    isDatabaseLost = false
    var point = seen
    point.index = position.index
    schedule.succeeded(
      at: point, fileBytes: bytes, missedSince: store.status.applied > point.index ? began : nil,
      now: runtime.now)
    metrics.exports.increment()
    log.info(
      "updated etcd's database", ("path", layout.etcdStore), ("consistent-index", position.index),
      ("size-bytes", bytes), ("took", runtime.now - began))
  }

  /// An export includes entries that are only in memory so far. Neither program may find a database
  /// or a snapshot record that is ahead of the other files.
  private func isDurable(_ index: LogIndex) async throws -> Bool {
    let stored = try await onDisk { [backend] _ in backend.progress.consistentIndex }
    return stored >= index ? await wal.syncCommit(through: index) : false
  }

  private func close(because reason: String) async throws {
    let status = store.status
    logKept(try await onDisk { try $0.discard(isRedundant: status.valueDamage == nil) })
    lastExport = nil
    try await onDisk { $0.removeReceivedStores(through: status.applied) }
    wal.retainForEtcd(false)
    (isRetaining, hasDiskRefused, isDatabaseLost) = (false, false, false)
    schedule.databaseRemoved()
    log.warn(
      "removed etcd's database, so etcd cannot start on this directory now",
      ("path", layout.etcdStore), ("reason", reason))
  }

  private func onDisk<Value: Sendable>(
    _ work: @escaping @Sendable (EtcdFiles) throws -> Value
  ) async throws -> Value {
    let thread = try self.thread ?? ThreadExecutor(name: "apus-way-back")
    self.thread = thread
    return try await thread.perform { [files] in Result { try work(files) } }.get()
  }
}

extension Membership {
  /// Whether that release of etcd starts in this cluster (`MustDetectDowngrade` in etcdserver).
  fileprivate func admits(_ release: Release) -> Bool { decidedVersion ?? release <= release }
}
