import ApusActors
import ApusBackup
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusConfiguration
import ApusObservability
import Glibc
import RaftActor
import StoreActor
import Synchronization

/// The continuous backup of a member that runs with `--backup-to`.
final class MemberBackup: Sendable {
  /// How long a member that is shutting down waits for its last entries to be archived.
  private static let stopTimeout = Duration.seconds(3)
  private static let electionTimeoutsPerSurvey = 5
  /// Entries are archived at the latest when this many bytes are waiting.
  private static let recentBytes = 4 << 20

  private let target: any BackupTarget
  private let configuration: BackupConfiguration
  private let log: EtcdLogger
  private let archiver = Mutex<ArchiverActor?>(nil)
  private let host = Mutex<MemberArchiverHost?>(nil)
  let feed = ArchiveFeed()

  /// Checks the flags, but does not contact the target: a member restarts while it is away.
  init(_ configuration: BackupConfiguration, log: EtcdLogger) throws(TargetError) {
    var options = TargetOptions(keyFile: configuration.keyFile ?? "")
    options.s3Endpoint = configuration.s3Endpoint ?? ""
    options.s3Region = configuration.s3Region ?? ""
    options.s3CAFile = configuration.s3CAFile ?? ""
    options.s3Addressing = S3Addressing(rawValue: configuration.s3Addressing) ?? .auto
    options.s3KMSKeyID = configuration.s3KMSKeyID ?? ""
    target = try openBackupTarget(configuration.url, options: options)
    self.configuration = configuration
    self.log = log.named("backup")
  }

  func foundingCheck(token: String) -> StartPlanner.BackupCheck {
    let inquiry = BackupInquiry(target, token: token, log: log)
    return { inquiry.obstacle(toFounding: $0, at: $1) }
  }

  /// Must be called before the store applies an entry.
  func start(_ wiring: MemberWiring, _ store: KVStore) throws {
    // The WAL may hold entries that were applied but not archived before the restart. It has no
    // times, so they get the time of this start, and the archiver marks them as late.
    let storage = wiring.storage
    feed.applied(
      Archiver.recoverable(from: recentEntries(wiring), applied: storage.applied),
      revision: storage.revision, began: .now)
    let settings = settings(wiring.configuration, storage)
    let host = MemberArchiverHost(wiring, store, settings: settings)
    self.host.withLock { $0 = host }
    let memory = BackupMemory(
      path: Path.join(Path.directory(of: wiring.snapshotDirectory), "archived"),
      cluster: storage.cluster, target: target)
    let origin = Origin(
      token: wiring.configuration.initialClusterToken,
      peerURLs: wiring.configuration.advertisePeerURLs.map(\.description))
    let archiver = try ArchiverActor(
      settings: settings, feed: feed, target: target,
      scratchDirectory: wiring.snapshotDirectory, memory: memory, origin: origin, host: host)
    self.archiver.withLock { $0 = archiver }
    archiver.start()
    LoopTimer(loop: wiring.loop) { [feed] in feed.inbox.send(.tick) }
      .schedule(after: ArchiverActor.tickInterval, every: ArchiverActor.tickInterval)
    wiring.metrics.backup.isEnabled.set(true)
    wiring.metrics.backup.interval.set(configuration.interval.components.seconds)
    log.info("continuous backup is enabled", ("target", target.description))
  }

  /// The timeline continues only if these include the last archived entry. A start reads the WAL from
  /// its newest snapshot record, which can be at its very end, above all with the way back.
  private func recentEntries(_ wiring: MemberWiring) -> [Entry] {
    let storage = wiring.storage
    let applied = storage.entries.prefix { $0.index <= storage.applied }
    let wanted = min(Self.recentBytes, configuration.bufferBytes / 8)
    let missing = applied.reduce(wanted) { $0 - $1.data.count }
    guard missing > 0, storage.base.index > 0 else { return storage.entries }
    do {
      return try WALReader(directory: wiring.configuration.directory.wal)
        .entries(through: storage.base, bytesMax: missing) + applied
    } catch {
      log.warn(
        "cannot read older entries of the WAL, so the backup may begin a new timeline",
        ("error", "\(error)"))
      return storage.entries
    }
  }

  fileprivate var report: BackupReport? { host.withLock { $0 }?.latest.withLock { $0 } }

  var status: Archiver.Status? { host.withLock { $0 }?.status.withLock { $0 } }

  /// Archives the last entries. The store must have stopped.
  func finish() {
    guard let archiver = archiver.withLock({ $0 }) else { return }
    defer { target.cancel() }
    feed.inbox.send(.step(.stop))
    let deadline = Instant.now + Self.stopTimeout
    while !archiver.isFinished {
      guard Instant.now < deadline else {
        return log.warn("stopping before the last entries are archived; the target is too slow")
      }
      blockThread(for: .milliseconds(5))
    }
  }

  private func settings(
    _ member: MemberConfiguration, _ storage: MemberStorage
  ) -> Archiver.Settings {
    var settings = Archiver.Settings(
      member: storage.member, cluster: storage.cluster,
      apply: ApplySettings(
        maxLearners: member.maxLearners,
        leaseTTLMin: Lessor.ttlMin(electionTimeout: member.electionTimeout)),
      retention: configuration.retention, snapshotInterval: configuration.snapshotInterval,
      bufferBytes: configuration.bufferBytes,
      surveyInterval: member.electionTimeout * Self.electionTimeoutsPerSurvey)
    settings.interval = configuration.interval
    settings.paysForRequests = target.chargesForRequests
    settings.keyIDs = target.keyIDs
    if member.forceNewCluster { settings.forcedAt = storage.hardState.commit }
    return settings
  }
}

/// Answers `apusctl backup` and `apusctl undo`, also on a member without `--backup-to`.
struct MemberBackupService: BackupService {
  private let backup: MemberBackup?
  private let identity: BackupReport

  init(_ wiring: MemberWiring) {
    backup = wiring.backup
    identity = BackupReport(cluster: wiring.storage.cluster, member: wiring.storage.member)
  }

  func history() -> Bytes {
    var report = identity
    if let full = backup?.report {
      (report.history, report.provedIndex) = (full.history, full.provedIndex)
    }
    return report.encoded
  }

  func control(_ message: UnsafeRawBufferPointer) -> Bytes? {
    guard let request = BackupRequest(decoding: message) else { return nil }
    backup?.feed.inbox.send(.step(.request(request)))
    return (backup?.report ?? identity).encoded
  }
}
