import ApusActors
import ApusBase
import ApusClientAPI
import ApusConfiguration
import ApusObservability
import ApusScheduling
import RaftActor

/// Tells Raft what is durable, and operators of a slow or full disk.
final class MemberLogHost: LogHost {
  /// A sync that takes longer is told, as in etcd.
  private static let slowSync: Duration = .seconds(1)

  private let walDirectory: String
  private let quotaBytes: Int64?
  private let raft: Inbox<RaftInput>
  private let shortage: Inbox<DiskShortage>
  private let syncTimer: SyncTimer
  private let timeline: RaftTimeline
  private let disk: DiskMetrics
  private let log: EtcdLogger
  private let fatal: FatalExit

  init(_ wiring: MemberWiring, _ raft: Inbox<RaftInput>) {
    self.raft = raft
    walDirectory = wiring.configuration.walDirectoryPath
    quotaBytes = wiring.quotaBytes
    shortage = wiring.shortageInbox
    syncTimer = wiring.syncTimer
    timeline = wiring.timeline
    disk = wiring.metrics.disk
    log = wiring.log
    fatal = wiring.fatal
  }

  func persisted(_ sequence: UInt64) {
    timeline.synced(sequence: sequence)
    raft.send(.persisted(sequence))
    syncTimer.persisted(sequence)
  }

  func failed(_ error: WALError) { fatal.end("\(error)") }

  func lacksRoom(waiting: Int, _ error: WALError) {
    shortage.send(.wal(waitingBytes: waiting, reason: "\(error)"))
  }

  func entriesRead(_ result: Result<[Entry], WALError>, for request: EntryRequest) {
    if case .failure(let error) = result {
      log.warn(
        "failed to read WAL entries for a slow follower; sending a snapshot instead",
        ("remote-peer-id", request.member.hex), ("index", request.indexes.lowerBound),
        ("error", "\(error)"))
    }
    raft.send(.entriesRead((try? result.get()) ?? [], for: request))
  }

  /// Retained segments take at most half of the disk space that would be free without them.
  func mayRetain(bytes: Int) -> Bool {
    let freeBytes = Directory.freeBytes(at: walDirectory) ?? 0
    if bytes <= freeBytes, Int64(bytes) / Limits.retainedLogQuotas <= quotaBytes ?? .max {
      return true
    }
    log.warn(
      "removing WAL segments that a slow follower still needs; it will need a snapshot",
      ("retained-bytes", Int64(bytes)), ("free-bytes", freeBytes))
    return false
  }

  func measured(_ measure: LogMeasure) {
    switch measure {
    case .wrote(let bytes, let took):
      disk.walWriteBytes.add(Int64(bytes))
      disk.walWrite.observe(took.inSeconds)
    case .synced(let took):
      disk.walFsync.observe(took.inSeconds)
      guard took > Self.slowSync else { return }
      log.warn("slow fdatasync", ("took", took), ("expected-duration", Self.slowSync))
    case .marked(let encoding, let saving):
      disk.snapMarshalling.observe(encoding.inSeconds)
      disk.snapFsync.observe(saving.inSeconds)
      disk.snapSaveTotal.observe((encoding + saving).inSeconds)
    }
  }
}
