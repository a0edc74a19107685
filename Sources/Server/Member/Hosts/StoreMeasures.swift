import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusCompatibility
import ApusConfiguration
import ApusObservability
import ApusStorage
import EtcdAPI
import RaftActor
import StoreActor

/// What the store measures, as metrics and log lines. Any thread.
struct StoreMeasures: Sendable {
  let applyTimes: ApplyTimes
  /// Times of ranges, found without a lookup.
  let ranges: Histogram
  let failedRanges: Histogram
  private let metrics: MemberMetrics
  private let log: EtcdLogger
  private let slowApply: Duration
  private let directory: String
  private let backend: Backend

  init(_ wiring: MemberWiring) {
    metrics = wiring.metrics
    log = wiring.log
    applyTimes = ApplyTimes(metrics.server)
    ranges = metrics.server.rangeDuration.series("true")
    failedRanges = metrics.server.rangeDuration.series("false")
    slowApply = wiring.configuration.warningApplyDuration
    directory = wiring.configuration.dataDirectory + "/member/store"
    backend = wiring.storage.backend
  }

  func add(_ measure: StoreMeasure) {
    switch measure {
    case .commit(let took):
      metrics.disk.backendCommit.observe(took.inSeconds)
      metrics.disk.commitWrite.observe(took.inSeconds)
    case .applied(let counts): metrics.count(counts)
    case .slowApply(let took, let request, let failure):
      metrics.server.slowApplies.increment()
      log.warn(
        "apply request took too long", ("took", took),
        ("expected-duration", slowApply), ("prefix", ""), ("request", request),
        ("response", ""), ("error", failure?.message))
    case .expired(let leases): metrics.lease.expired.increment(by: UInt64(leases))
    case .access(let change):
      log.sink.write(
        level: .info, logger: log.name, file: #fileID, line: #line, message: change.message
      ) { line in
        for (name, value) in change.fields { line.add(name, value) }
        if let roles = change.roles { line.add(roles.name, roles.value) }
      }
    case .watchPause(let pause): log.report(pause)
    case .leaseEnded, .defragmentationLacksSpace: break
    case .compactionStep(let took):
      metrics.mvcc.compactionPause.observe(took.inSeconds * 1000)
      // The same step removes revisions from the index.
      metrics.mvcc.indexCompactionPause.observe(took.inSeconds * 1000)
    case .defragmentationBegan:
      metrics.disk.defragInflight.set(true)
      log.info("defragmenting", ("path", directory), ("current-db-size-bytes", backend.sizeBytes))
    case .defragmentationEnded(let took, let error):
      metrics.disk.defragInflight.set(false)
      metrics.disk.backendDefrag.observe(took.inSeconds)
      if let error {
        log.warn("failed to defragment", ("path", directory), ("error", "\(error)"))
      } else {
        log.info(
          "finished defragmenting directory", ("path", directory),
          ("current-db-size-bytes", backend.sizeBytes),
          ("current-db-size-in-use-bytes", backend.sizeInUseBytes),
          ("took", took))
      }
    case .hashed(let took): metrics.mvcc.hashDuration.observe(took.inSeconds)
    case .hashedRevision(let took):
      metrics.mvcc.hashRevDuration.observe(took.inSeconds)
    case .diskFull(let bytes):
      log.warn(
        "data directory disk is full; changes are buffered in memory until space is available",
        ("waiting-bytes", bytes))
    case .learnerExceedsQuota(let used, let quota):
      log.warn(
        "this learner exceeds its backend quota; as a voter it would stop the cluster's writes",
        ("quota-size-bytes", quota), ("size-bytes", used),
        ("advice", "raise its --quota-backend-bytes before you promote it"))
    case .givesBackSpace(let free, let size):
      metrics.space.defragmentations.increment()
      log.info(
        "at least half of the database file has been free for a while; defragmenting to reclaim "
          + "the space",
        ("free-bytes", free), ("current-db-size-bytes", size))
    }
  }

  func finished(_ compaction: FinishedCompaction) {
    metrics.finished(compaction, unixSeconds: WallClock.seconds)
    log.finished(compaction)
  }

  func snapshotInstalled() { metrics.server.snapshotApplyInProgress.set(false) }

  func clusterVersion(_ version: Release?) {
    if let version { metrics.info.setClusterVersion(version.minorText) }
  }
}

extension MemberMetrics {
  fileprivate func count(_ counts: ApplyCounts) {
    mvcc.rangeTotal.increment(by: counts.ranges)
    mvcc.putTotal.increment(by: counts.puts)
    mvcc.totalPutSize.add(Int64(counts.putBytes))
    mvcc.deleteTotal.increment(by: counts.deletes)
    mvcc.txnTotal.increment(by: counts.txns)
    lease.granted.increment(by: UInt64(counts.grantedTTLs.count))
    for ttl in counts.grantedTTLs { lease.ttl.observe(Double(ttl)) }
    lease.renewed.increment(by: counts.renewals)
    lease.revoked.increment(by: counts.revokes)
  }

  fileprivate func finished(_ compaction: FinishedCompaction, unixSeconds: Int64) {
    mvcc.compactionKeys.increment(by: compaction.records)
    mvcc.compactionLast.set(unixSeconds)
    mvcc.compactionTotal.observe(compaction.took.inSeconds * 1000)
  }
}

extension EtcdLogger {
  /// Not sampled, because one change of a role can concern hundreds of clients.
  fileprivate func report(_ pause: WatchPause) {
    let message =
      pause.hasEnded
      ? "resumed a watch because its user has the permission again"
      : "paused a watch because its user has lost the permission; it is cancelled in a minute"
    sink.write(
      level: pause.hasEnded ? .info : .warn, logger: name, file: #fileID, line: #line,
      message: message, isSampled: false
    ) { line in
      line.add("user", pause.user.text)
      line.add("remote-addr", pause.clientAddress)
      line.add("key", String(decoding: pause.key.prefix(256), as: UTF8.self))
    }
  }

  fileprivate func finished(_ compaction: FinishedCompaction) {
    let size = ("current-db-size-bytes", compaction.sizeBytes)
    let inUse = ("current-db-size-in-use-bytes", compaction.sizeInUseBytes)
    let took = ("took", compaction.took)
    let revision = ("compact-revision", compaction.revision)
    let records = ("number-of-keys-compacted", compaction.records)
    if let hash = compaction.hash {
      info("finished scheduled compaction", revision, took, records, ("hash", hash), size, inUse)
    } else {
      info("finished scheduled compaction", revision, took, records, size, inUse)
    }
  }
}

/// The histograms of apply times, found without a lookup.
final class ApplyTimes: Sendable {
  /// By kind and outcome: `2 * position + (succeeded ? 1 : 0)`.
  private let histograms: [Histogram]
  private static let kinds: [InternalRequestEnvelope.Kind] = [
    .range, .put, .deleteRange, .txn, .compaction, .leaseGrant, .leaseRevoke, .alarm,
    .leaseCheckpoint,
  ]
  private let metrics: ServerMetrics

  init(_ metrics: ServerMetrics) {
    self.metrics = metrics
    histograms = Self.kinds.flatMap { kind in
      ["false", "true"].map { metrics.applyDuration.series("v3", Self.name(kind), $0) }
    }
  }

  func observe(_ kind: InternalRequestEnvelope.Kind, succeeded: Bool, took: Duration) {
    let position = kind.rawValue - InternalRequestEnvelope.Kind.range.rawValue
    let slot = 2 * position + (succeeded ? 1 : 0)
    if slot < histograms.count { return histograms[slot].observe(took) }
    metrics.applyDuration.series("v3", Self.name(kind), "\(succeeded)").observe(took)
  }

  /// etcd's names of requests: `Put`, `LeaseGrant`, `AuthUserAdd`.
  private static func name(_ kind: InternalRequestEnvelope.Kind) -> String {
    let name = "\(kind)"
    return name.prefix(1).uppercased() + name.dropFirst()
  }
}
