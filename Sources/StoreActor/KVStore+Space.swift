import ApusActors
import ApusBase
import EtcdAPI
import Glibc

// What the store takes, and what it gives back by itself.

extension KVStore {
  /// The id under which the store's own defragmentations go: no caller has it.
  static let ownDefragment: UInt64 = 0
  /// Two WAL segments: with less free space, the disk counts as full.
  private static let diskBytesMin: Int64 = 128 << 20
  private static let ticksBetweenLooks = 10

  /// What puts have added to the store so far.
  var writtenBytes: Int64 { writtenBefore + machine.counts.storedBytes }

  func takeCounts() -> ApplyCounts {
    writtenBefore = writtenBytes
    return machine.takeCounts()
  }

  /// Called with every tick.
  func lookAtSpace() {
    observeQuota()
    reclaim()
    if ticks % Self.ticksBetweenLooks == 0 { giveBackSpace() }
  }

  private func observeQuota() {
    guard quota.policy == .auto else { return }
    var alarm = SpaceQuota.Alarm.none
    if machine.alarms.contains(.nospace) {
      alarm = machine.alarms.alarms.hasNoSpace(of: machine.settings.member) ? .own : .other
      quota.diskShortfall = max(0, Self.diskBytesMin - freeDiskBytes)
    }
    guard let quotaBytes = quota.bytes else { return }
    quota.history.observe(
      superseded: Int64(machine.kv.index.supersededBytes), revision: machine.kv.currentRevision,
      compacted: machine.kv.compactRevision, precision: quotaBytes / 200)
    quota.observe(
      used: usedBytes, alarm: alarm,
      isCompacting: compactionUnderWay || quota.measuredBuffer != nil, now: clock())
  }

  /// Bytes that count for the quota.
  var usedBytes: Int64 { Self.usedBytes(quota.policy, machine.kv.store.buffers) }

  private static func usedBytes(_ policy: SpacePolicy, _ buffers: BufferedRecordStore) -> Int64 {
    policy == .auto ? buffers.sizes.inUse : buffers.sizes.taken
  }

  /// Through `inout`, for it would be handed copies of the whole state.
  static func space(
    _ machine: inout StateMachine<DiskRecords>, _ quota: SpaceQuota
  ) -> StoreSpace {
    let used = usedBytes(quota.policy, machine.kv.store.buffers)
    return StoreSpace(
      policy: quota.policy, usedBytes: used, quotaBytes: quota.bytes,
      leftBytes: quota.left(used: used), keptBytes: quota.keptBytes,
      shortage: quota.shortage(used: used, isUnderAlarm: machine.alarms.contains(.nospace)),
      usefulRevision: quota.usefulRevision, compactRevision: machine.kv.compactRevision,
      isCompacting: quota.measuredBuffer != nil
        || machine.kv.finishedCompactRevision < machine.kv.compactRevision,
      alarmIsRaised: machine.alarms.alarms.hasNoSpace(of: machine.settings.member),
      diskHasRoom: quota.diskShortfall == 0)
  }

  // MARK: - What a compaction wins

  /// All that it removes is in sealed buffers: what is left can be told once they are in the file.
  func measureCompaction() {
    guard quota.policy == .auto, quota.bytes != nil else { return }
    quota.measuredBuffer = committing.last?.id
  }

  func compactionMeasured() {
    // What came since may not be in the file yet: this errs on the side of writes.
    let kept = Int64(backend.sizeInUseBytes) - (writtenBytes - writtenAtCompaction)
    quota.compacted(keeping: max(0, kept))
  }

  // MARK: - Giving space back

  /// Lets go of files that only this view still holds, and has them deleted.
  private func reclaim() {
    guard backend.hasGarbage, installing == nil, !isEnding else { return }
    reading { () throws(BackendError) in try machine.kv.store.buffers.renew() }
    backendInbox.send(.reclaim)
  }

  private func giveBackSpace() {
    guard !compactionUnderWay, installing == nil, !givesBackSpace else { return }
    let (size, used) = (Int64(backend.sizeBytes), Int64(backend.sizeInUseBytes))
    let members = machine.membership.members.map(\.id).sorted()
    let position = members.firstIndex(of: machine.settings.member) ?? 0
    // Under the alarm no writes need space, and the copy may also use the store's reserve.
    let margin =
      machine.alarms.contains(.nospace) ? -Int64(DiskReserve.bytesMax) : Self.diskBytesMin
    guard freeSpace.isDue(fileBytes: size, usedBytes: used, position: position, now: clock()),
      freeDiskBytes >= used + margin
    else { return }
    givesBackSpace = true
    host.measured(.givesBackSpace(freeBytes: size - used, sizeBytes: size))
    defragment(Self.ownDefragment)
  }

  func gaveBackSpace(_ error: BackendError?) {
    givesBackSpace = false
    freeSpace.ended(succeeded: error == nil, now: clock())
  }

  /// Unlimited if the file system does not report it.
  private var freeDiskBytes: Int64 { Directory.freeBytes(at: backend.directory) ?? .max }
}

extension ApplyCounts {
  /// About what the puts take in the store.
  fileprivate var storedBytes: Int64 { Int64(putBytes) + Int64(puts) * 64 }
}
