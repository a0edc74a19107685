import ApusActors
import ApusBackup
import ApusBase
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

  private let target: any BackupTarget
  private let configuration: BackupConfiguration
  private let log: EtcdLogger
  private let archiver = Mutex<ArchiverActor?>(nil)
  let feed = ArchiveFeed()

  /// Checks the flags, but does not contact the target: a member starts while its target is away.
  init(_ configuration: BackupConfiguration, log: EtcdLogger) throws(TargetError) {
    var options = TargetOptions(keyFile: configuration.keyFile ?? "")
    options.s3Endpoint = configuration.s3Endpoint ?? ""
    options.s3Region = configuration.s3Region ?? ""
    options.s3CAFile = configuration.s3CAFile ?? ""
    options.s3Addressing = S3Addressing(rawValue: configuration.s3Addressing) ?? .auto
    target = try openBackupTarget(configuration.url, options: options)
    self.configuration = configuration
    self.log = log.named("backup")
  }

  /// Must be called before the store applies an entry.
  func start(_ wiring: MemberWiring) throws {
    // The WAL may hold entries that were applied but not archived before the restart. It has no
    // times, so they get the time of this start, which is never too early.
    let storage = wiring.storage
    feed.applied(
      Archiver.recoverable(from: storage.entries, applied: storage.applied),
      revision: storage.revision, began: .now)
    let archiver = try ArchiverActor(
      settings: settings(wiring.configuration, storage), feed: feed, target: target,
      scratchDirectory: wiring.snapshotDirectory, host: MemberArchiverHost(wiring))
    self.archiver.withLock { $0 = archiver }
    archiver.start()
    LoopTimer(loop: wiring.loop) { [feed] in feed.inbox.send(.tick) }
      .schedule(after: ArchiverActor.tickInterval, every: ArchiverActor.tickInterval)
    wiring.metrics.backup.isEnabled.set(true)
    log.info("continuous backup is enabled", ("target", target.description))
  }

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
      usleep(5000)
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
    if member.forceNewCluster { settings.forcedAt = storage.hardState.commit }
    return settings
  }
}
