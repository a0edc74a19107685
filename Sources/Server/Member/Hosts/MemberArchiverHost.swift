import ApusActors
import ApusBackup
import ApusBase
import ApusClientAPI
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import StoreActor
import Synchronization

/// Connects the archiver to the store, the peers, the server log and the metrics.
final class MemberArchiverHost: ArchiverHost {
  /// A target that keeps failing is logged this often for each operation.
  private static let warningInterval = Duration.seconds(30)

  private let servers: ServerInboxes
  private let store: KVStore
  private let metrics: BackupMetrics
  private let log: EtcdLogger
  private let nextWarning = Mutex<[String: Instant]>([:])
  private let runtime: LoopRuntime
  private let settings: Archiver.Settings
  let latest: Mutex<BackupReport>
  let status = Mutex<Archiver.Status?>(nil)

  init(_ wiring: MemberWiring, _ store: KVStore, settings: Archiver.Settings) {
    var report = BackupReport(cluster: settings.cluster, member: settings.member)
    report.settings = settings.shared.description
    latest = Mutex(report)
    servers = wiring.servers
    self.store = store
    self.settings = settings
    metrics = wiring.metrics.backup
    log = wiring.log.named("backup")
    runtime = LoopRuntime(loop: wiring.loop, dialing: wiring.security.dialing, log: log)
  }

  func confirm(_ done: @escaping @Sendable (Bool) -> Void) {
    servers.send(.read(.nothing, linearizable: true) { done($0.isMessage) })
  }

  func hash(_ done: @escaping @Sendable (KeyValueHash?) -> Void) {
    servers.send(
      .read(.hashKV(revision: 0, isComputed: true), linearizable: false) {
        done(MemberHash($0)?.hash)
      })
  }

  func pin() { store.inbox.send(.exportForBackup) }

  func askLeader(_ leader: MemberID, _ done: @escaping @Sendable (LeaderProgress) -> Void) {
    let urls = store.status.membership.members.first { $0.id == leader }?.peerURLs ?? []
    runtime.spawn { [runtime, settings] in
      for url in urls {
        let response = try await runtime.get(
          url, LeaderProgress.path, timeout: settings.surveyInterval)
        guard let response, response.status == 200,
          let progress = LeaderProgress(decoding: response.body, cluster: settings.cluster)
        else { continue }
        return done(progress)
      }
    }
  }

  func askPeers(_ done: @escaping @Sendable ([HeldEntries]) -> Void) {
    let urls = store.status.membership.members.filter { $0.id != settings.member }
      .flatMap(\.peerURLs)
    runtime.spawn { [runtime, settings] in
      let responses = try await urls.concurrentCompactMap {
        try await runtime.get($0, HeldEntries.path, timeout: settings.surveyInterval)
      }
      done(
        responses.filter { $0.status == 200 }
          .compactMap { HeldEntries(decoding: $0.body, cluster: settings.cluster) })
    }
  }

  func report(_ event: Archiver.Event) {
    switch event {
    case .historyBegun(let history):
      log.info("beginning a new history in the backup", ("history", history.description))
    case .historyFound(let history):
      log.info("found this cluster's history in the backup", ("history", history.description))
    case .historyLost(let history):
      log.warn(
        "this cluster's history in the backup was deleted, or another cluster has continued it; "
          + "a new history will begin", ("history", history.description))
    case .awaitingOthers:
      log.info(
        "this member lacks the entries that follow the backup's end, so it waits for another "
          + "member to archive them")
    case .gap(let missing):
      metrics.gaps.increment()
      log.warn(
        "the backup has a gap, because no member could archive these Raft entries in time; "
          + "it continues from a new snapshot",
        ("first-index", missing.lowerBound), ("last-index", missing.upperBound))
    case .damaged(let reason):
      metrics.gaps.increment()
      log.warn(
        "a file of the backup is missing or damaged; a new full snapshot will follow",
        ("reason", reason))
    case .filesLost(let point):
      log.warn(
        "earlier points of the backup are gone; mount its volume or put the files back, or else run "
          + "apusctl backup accept-loss", ("reason", point.lossText))
    case .settingsWritten(let settings):
      log.info("recorded this member's settings in the backup", ("settings", settings.description))
    case .settingsDiffer(let reason):
      log.warn(
        "this member writes no backup, because its settings differ from the target's; correct them, "
          + "or give all members the new settings and run apusctl backup reconfigure",
        ("reason", reason))
    case .settingsAgree:
      log.info("this member's backup settings no longer differ from the target's")
    case .snapshotWritten(let name):
      log.info(
        "archived a full snapshot", ("revision", name.position.revision), ("path", name.path))
    }
  }

  func publish(_ status: Archiver.Status) {
    latest.withLock { $0.update(status) }
    self.status.withLock { $0 = status }
    metrics.hasLostFiles.set(!status.losses.isEmpty)
    metrics.hasUpkeepFailed.set(!status.failedUpkeep.isEmpty)
    metrics.settingsDiffer.set(status.conflict != nil)
    metrics.hasReadBackFailed.set(status.hasReadBackFailed)
    metrics.lastReadBackTime.set(
      status.readBackAge.map { (WallClock.now - $0).components.seconds } ?? 0)
    metrics.isWriter.set(status.isWriter)
    metrics.isRestorable.set(status.isRestorable)
    metrics.lag.set(status.lag.components.seconds)
    metrics.lastEntryTime.set((status.end?.time ?? 0) / 1000)
    metrics.lastRevision.set(status.end?.revision ?? 0)
    metrics.lastSnapshotTime.set((status.snapshot?.time ?? 0) / 1000)
    metrics.bufferedBytes.set(status.bufferedBytes)
  }

  func foundTarget(onDataDisk: Bool) { metrics.isOnDataDisk.set(onDataDisk) }

  func wrote(bytes: Int) { metrics.writtenBytes.increment(by: UInt64(bytes)) }

  func failed(to operation: String, _ error: any Error) {
    metrics.failures.increment()
    latest.withLock {
      $0.failureCount += 1
      $0.lastFailure = "failed to \(operation): \(error)"
    }
    let isDue = nextWarning.withLock { next in
      guard Instant.now >= next[operation] ?? .zero else { return false }
      next[operation] = .now + Self.warningInterval
      return true
    }
    if isDue { log.warn("failed to \(operation); trying again", ("error", "\(error)")) }
  }
}
