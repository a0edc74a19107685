import ApusBase
import ApusObservability
import ApusScheduling
import RaftActor
import StoreActor

/// Decides whether a client's request proceeds, waits or is refused (docs/flow-control.md).
///
/// A request can wait at three stages: for memory to be received into (`+Uploads`), for its
/// connection's read window (`+Reads`), and for the write window (`+Writes`). At each stage it holds
/// its resources as `Permit`s, and `ServiceTime` tells whether it can still meet its deadline.
///
/// Each client thread has one controller. It does no I/O and reads no clock.
final class AdmissionController {
  let settings: ServerSettings
  let metrics: ClientMetrics
  // Unchecked exclusivity: no access to this value calls anything outside of it.
  @exclusivity(unchecked) var writes: WriteStage
  var uploads: UploadStage

  /// Whether an actor's inbox is so full that all new calls are refused.
  private(set) var refusesCalls = false
  /// Whether the store has been far behind the commit index for a while.
  private(set) var isApplyLagging = false
  /// Whether the store has no memory for more changes until its disk has taken earlier ones.
  private(set) var isStoreFull = false
  /// What is left of the space quota. Writes wait while those in flight could use it up.
  @exclusivity(unchecked) var spaceLeft = Int.max
  private(set) var appliedIndex: LogIndex = 0
  private var commitIndex: LogIndex = 0
  /// An earlier commit index, and whether the store had not yet reached the one before it by then.
  private var lagSample = (nextAt: Instant.zero, commit: LogIndex(0), lasts: false)

  init(settings: ServerSettings, metrics: ClientMetrics) {
    self.settings = settings
    self.metrics = metrics
    writes = WriteStage(
      window: WriteWindow(
        fixedBytes: settings.writeWindowBytes, latencyMax: settings.electionTimeout / 2))
    uploads = UploadStage(reserved: Budget(within: settings.memory.uploads))
  }

  /// etcd looks only at the current distance between commit and apply. Here one batch of ten
  /// thousand clients exceeds that distance for milliseconds, so only a lag that lasts counts.
  func observe(commit: LogIndex, applied: LogIndex, isStoreFull: Bool, isBacklogged: Bool) {
    (commitIndex, appliedIndex) = (commit, applied)
    (self.isStoreFull, refusesCalls) = (isStoreFull, isBacklogged)
    isApplyLagging = lagSample.lasts && commit > applied + Limits.applyLagEntriesMax
  }

  /// One heartbeat interval has passed.
  ///
  /// - Returns: whether the write window could grow if the round trip to a quorum were known.
  func tick(now: Instant) -> Bool {
    if now >= lagSample.nextAt {
      lagSample = (now + Limits.applyLagPatience, commitIndex, appliedIndex < lagSample.commit)
    }
    tickUploads(now: now)
    return tickWrites(now: now)
  }

  /// What is left for ordinary requests. One share is kept for the writes that relieve a member.
  var queueMemoryLeft: Int {
    settings.memory.queued.available - settings.memory.queued.limit / Limits.sharesPerQueue
  }

  /// However high its limit, a client's queue holds no more than it leaves for other clients.
  func hasRoomInQueue(holding bytes: Int) -> Bool {
    queueMemoryLeft > 0 && bytes < min(settings.clientQueueBytes, settings.memory.queued.available)
  }
}
