import ApusActors
import ApusBase
import ApusStorage
import EtcdAPI

/// Measures the store against its quota, and gives free space back to the file system.
final class SpaceKeeper {
  /// The ID of the defragmentations that the store begins by itself. No call has it.
  static let ownDefragment: UInt64 = 0
  /// Two WAL segments: with less free space, the disk counts as full.
  private static let diskBytesMin: Int64 = 128 << 20
  private static let ticksBetweenLooks = 10

  private let store: StoreState
  private let committer: Committer
  private var quota: SpaceQuota
  private var freeSpace = FreeSpace()
  private var isGivingBack = false
  private var isStopped = false
  private var nextWarningAt = Instant.zero
  /// The total bytes that puts had added before the current batch, and when the last compaction
  /// began.
  private var writtenBefore: Int64 = 0
  private var writtenAtCompaction: Int64 = 0

  init(_ store: StoreState, _ committer: Committer) {
    self.store = store
    self.committer = committer
    quota = SpaceQuota(policy: store.settings.spacePolicy, bytes: store.settings.quotaBytes)
  }

  /// The bytes left within the quota, or nil if there is no quota.
  var bytesLeft: Int64? {
    // Reading this first keeps the compiler from copying the quota around that call.
    let used = usedBytes
    return quota.left(used: used)
  }

  /// Whether a compaction can wait without the store running out of space.
  var hasRoomToSpare: Bool {
    !store.lacksDiskSpace && bytesLeft ?? .max > (quota.bytes ?? 0) / 4
  }

  /// Whether the WAL, a defragmentation or a snapshot may need the space that pinned files take.
  var diskShortage: DiskShortage {
    let spare = freeDiskBytes - 2 * Self.diskBytesMin
    if store.lacksDiskSpace || spare < 0 { return .severe }
    // Until the compaction is committed, the store's size includes the pinned values.
    let isCompacting = store.buffers.hasRemovals || hasUnfinishedCompaction
    return !isCompacting && spare < 2 * Int64(store.backend.sizeInUseBytes) ? .mild : .absent
  }

  var status: StoreSpace {
    let (used, compactRevision) = (usedBytes, store.machine.kv.compactRevision)
    return StoreSpace(
      policy: quota.policy, usedBytes: used, quotaBytes: quota.bytes,
      leftBytes: quota.left(used: used), keptBytes: quota.keptBytes,
      shortage: quota.shortage(used: used, isUnderAlarm: store.machine.alarms.contains(.nospace)),
      usefulRevision: quota.usefulRevision, compactRevision: compactRevision,
      isCompacting: quota.measuredBuffer != nil || hasUnfinishedCompaction,
      alarmIsRaised: store.hasOwnSpaceAlarm, orphanedAlarm: orphanedAlarm,
      diskHasRoom: quota.diskShortfall == 0)
  }

  /// A learner's space says nothing about the voters'. Only an operator raises an alarm for ID 0.
  private var orphanedAlarm: MemberID? {
    store.machine.alarms.alarms.first {
      $0.kind == .nospace && $0.member != 0 && store.machine.membership[id: $0.member] == nil
        && store.isVoter
    }?.member
  }

  func tick(isCompacting: Bool) {
    if quota.policy == .auto { observeQuota(isCompacting: isCompacting) }
    if store.backend.hasGarbage, !store.isInstalling, !isStopped { reclaim() }
  }

  /// An entry has been applied although it exceeds this member's quota.
  func quotaExceeded() {
    guard !store.isVoter else { return store.host.raiseNoSpace(store.hasOwnSpaceAlarm) }
    guard store.clock() >= nextWarningAt else { return }
    nextWarningAt = store.clock() + .seconds(60)
    store.host.measured(.learnerExceedsQuota(usedBytes: usedBytes, quotaBytes: quota.bytes ?? 0))
  }

  /// The process is about to end.
  func stop() { isStopped = true }

  private var usedBytes: Int64 {
    let sizes = store.buffers.sizes
    return store.settings.spacePolicy == .auto ? sizes.inUse : sizes.taken
  }

  private var hasUnfinishedCompaction: Bool {
    store.machine.kv.finishedCompactRevision < store.machine.kv.compactRevision
  }

  /// Unlimited if the file system does not report it.
  private var freeDiskBytes: Int64 { Directory.freeBytes(at: store.backend.directory) ?? .max }

  private func observeQuota(isCompacting: Bool) {
    var alarm = SpaceQuota.Alarm.none
    if store.machine.alarms.contains(.nospace) {
      alarm = store.hasOwnSpaceAlarm ? .own : .other
      quota.diskShortfall = max(0, Self.diskBytesMin - freeDiskBytes)
    }
    guard let quotaBytes = quota.bytes else { return }
    quota.history.observe(
      superseded: Int64(store.machine.kv.index.supersededBytes),
      revision: store.machine.kv.currentRevision, compacted: store.machine.kv.compactRevision,
      precision: quotaBytes / 200)
    quota.observe(
      used: usedBytes, alarm: alarm, isCompacting: isCompacting || quota.measuredBuffer != nil,
      now: store.clock())
  }

  // MARK: - What a compaction frees

  /// Takes the counts of a batch that has been applied.
  func count(_ counts: ApplyCounts) { writtenBefore += counts.storedBytes }

  func compactionBegan() { writtenAtCompaction = writtenBytes }

  /// All removals are in sealed buffers, so the result can be measured once those are in the file.
  func compactionFinished() {
    guard quota.policy == .auto, quota.bytes != nil else { return }
    quota.measuredBuffer = committer.pending.last?.id
  }

  func committed(through id: UInt64) {
    guard let awaited = quota.measuredBuffer, awaited <= id else { return }
    // Later writes may not be in the file yet, so this errs on the side of allowing writes.
    let kept = Int64(store.backend.sizeInUseBytes) - (writtenBytes - writtenAtCompaction)
    quota.compacted(keeping: max(0, kept))
  }

  func storeReplaced() {
    quota.measuredBuffer = nil
    quota.history = HistorySize()
  }

  var writtenBytes: Int64 { writtenBefore + store.machine.counts.storedBytes }

  // MARK: - Reclaiming disk space

  /// - Returns: whether the store should now begin a defragmentation with ``ownDefragment``.
  func beginGivingBack() -> Bool {
    guard store.ticks % Self.ticksBetweenLooks == 0, !store.isInstalling, !isGivingBack else {
      return false
    }
    let (size, used) = (Int64(store.backend.sizeBytes), Int64(store.backend.sizeInUseBytes))
    let members = store.machine.membership.members.map(\.id).sorted()
    let position = members.firstIndex(of: store.machine.settings.member) ?? 0
    // Under the alarm no writes need space, and the copy may also use the store's reserve.
    let margin =
      store.machine.alarms.contains(.nospace) ? -Int64(Backend.reserveBytesMax) : Self.diskBytesMin
    guard freeSpace.isDue(fileBytes: size, usedBytes: used, position: position, now: store.clock())
    else { return false }
    guard freeDiskBytes >= used + margin else {
      store.host.measured(.defragmentationLacksSpace(bytes: used + margin - freeDiskBytes))
      return false
    }
    isGivingBack = true
    store.host.measured(.givesBackSpace(freeBytes: size - used, sizeBytes: size))
    return true
  }

  func defragmented(_ id: UInt64, _ error: BackendError?) {
    reclaim()
    if id == Self.ownDefragment {
      isGivingBack = false
      freeSpace.ended(succeeded: error == nil, now: store.clock())
    } else if let error {
      store.fail(id, EtcdError(.unknown, "\(error)"))
    } else {
      store.answer(id, [])
    }
  }

  /// Releases the files that only the store's read view still holds, and has them deleted.
  private func reclaim() {
    do throws(BackendError) {
      // During an installation the newest file is the snapshot's, which the index does not describe.
      if !store.isInstalling { try store.buffers.renew() }
    } catch {
      store.stop(after: error)
    }
    store.gate.send(.reclaim)
  }
}

extension ApplyCounts {
  /// An estimate of the space that the puts use in the database.
  fileprivate var storedBytes: Int64 { Int64(putBytes) + Int64(puts) * 64 }
}
