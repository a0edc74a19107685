import ApusActors
import ApusBase
import EtcdAPI
import Glibc

// What the store takes, and what it gives back by itself.

extension KVStore {
  /// The id under which the store's own defragmentations go: no caller has it.
  static let ownDefragment: UInt64 = 0
  /// A few segments of the log: with less, the disk counts as full.
  private static let diskBytesMin: Int64 = 256 << 20
  private static let ticksBetweenLooks = 10

  /// What puts have added to the store so far.
  var writtenBytes: Int64 { writtenBefore + machine.counts.storedBytes }

  func takeCounts() -> ApplyCounts {
    writtenBefore = writtenBytes
    return machine.takeCounts()
  }

  /// Called with every tick.
  func lookAtSpace() {
    quota.observe(
      used: usedBytes, isCompacting: compactionUnderWay || quota.measuredBuffer != nil, now: clock()
    )
    reclaim()
    guard ticks % Self.ticksBetweenLooks == 0 else { return }
    if machine.alarms.contains(.nospace) { quota.diskHasRoom = diskHasRoom(for: Self.diskBytesMin) }
    giveBackSpace()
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
      compactRevision: machine.kv.compactRevision,
      isCompacting: quota.measuredBuffer != nil
        || machine.kv.finishedCompactRevision < machine.kv.compactRevision,
      alarmIsRaised: machine.alarms.alarms.hasNoSpace(of: machine.settings.member),
      diskHasRoom: quota.diskHasRoom)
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
    guard freeSpace.isDue(fileBytes: size, usedBytes: used, position: position, now: clock()),
      diskHasRoom(for: used + Self.diskBytesMin)
    else { return }
    givesBackSpace = true
    host.measured(.givesBackSpace(freeBytes: size - used, sizeBytes: size))
    defragment(Self.ownDefragment)
  }

  func gaveBackSpace(_ error: BackendError?) {
    givesBackSpace = false
    freeSpace.ended(succeeded: error == nil, now: clock())
  }

  /// True if it cannot be told.
  private func diskHasRoom(for bytes: Int64) -> Bool {
    Directory.freeBytes(at: backend.directory) ?? .max >= bytes
  }
}

extension ApplyCounts {
  /// About what the puts take in the store.
  fileprivate var storedBytes: Int64 { Int64(putBytes) + Int64(puts) * 64 }
}
