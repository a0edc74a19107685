// Full snapshots, and the deletion and merging of older files.

import ApusBase

extension Archiver {
  /// Bounds the time of a restore if the write rate is high.
  private static let entriesBetweenSnapshots: LogIndex = 10_000_000
  private static let pruneIntervalMax = Duration.seconds(3600)

  /// Retention also runs while writes fail, because the target may be full.
  mutating func beginSnapshotJob(_ progress: Progress, _ agreed: SettingsFile, now: Instant) {
    if !logRetry.hasFailed, isSnapshotDue(progress, now: now), snapshotRetry.allows(now) {
      snapshotJob = .pin
      return actions.append(.pin)
    }
    // A backup without retention keeps all files, so it needs no permission to delete.
    guard !beginReadBack(progress, now: now), let retention = settings.retention else { return }
    if progress.snapshot != nil, now >= nextPrune {
      snapshotJob = .prune
      actions.append(.prune(retention, under: agreed))
    } else if let folder = progress.folder, folder.first > nextToMerge ?? 0, !logRetry.hasFailed,
      progress.isRestorable, mergeRetry.allows(now)
    {
      snapshotJob = .merge(progress.history)
      actions.append(.merge(LogMerge(settings: agreed, from: nextToMerge, current: folder)))
    }
  }

  /// The interval is measured between entries, so an idle cluster takes no snapshots.
  private func isSnapshotDue(_ progress: Progress, now: Instant) -> Bool {
    let end = backlog.end
    guard !needsSurvey, end.mark != .unknown, end.index >= archivedIndex else { return false }
    guard progress.isRestorable, let snapshot = progress.snapshot else { return true }
    guard end.index >= snapshot.index else { return false }
    if snapshot == outdatedSnapshot || (damage != nil && now >= nextRepair) { return true }
    guard end.index > snapshot.index else { return false }
    if (snapshot.index + 1...end.index).contains(requestedSnapshot) { return true }
    // The snapshot's time is in the future if its writer's clock was wrong.
    let elapsed = Duration.milliseconds(end.time) - .milliseconds(snapshot.time)
    return max(elapsed, .zero - elapsed) >= settings.snapshotInterval
      || end.index - snapshot.index >= Self.entriesBetweenSnapshots
  }

  mutating func pinned(_ index: LogIndex?, now: Instant) {
    snapshotJob = nil
    if let progress, let agreedSettings, var position = index.flatMap(backlog.position(at:)) {
      // Files are never replaced, so another snapshot of the same entry needs a later name.
      if let previous = progress.snapshot, previous.index == position.index {
        position.time = max(position.time, previous.time + 1)
      }
      let name = SnapshotName(
        history: progress.history, position: position, writer: settings.member)
      snapshotJob = .write(name, began: now)
      let write = SnapshotWrite(name: name, retention: settings.retention, settings: agreedSettings)
      actions.append(.writeSnapshot(write))
    } else {
      snapshotFailed(now: now)
    }
    trimBacklog()
  }

  mutating func snapshotWritten(_ isStored: Bool?, now: Instant) {
    guard case .write(let name, let began) = snapshotJob else {
      preconditionFailure("no snapshot was begun")
    }
    snapshotJob = nil
    guard let isStored else { return snapshotFailed(now: now) }
    // A target that is too slow causes one gap after another. Snapshots get half of its time then.
    snapshotRetry = Backoff(notBefore: now + (now - began))
    // The target has later snapshots than this member knows of.
    guard isStored else { return needsSurvey = true }
    note(.snapshot, hasFailed: false)
    // A target that damages every file must not cause one snapshot after another.
    if damage != nil { nextRepair = now + settings.retryIntervalMax }
    (nextPrune, inspection.next) = (now, now)
    noteSnapshot(name)
    if case .survey = logJob { logJob = .survey(missed: name) }
    actions.append(.report(.snapshotWritten(name)))
  }

  mutating func noteSnapshot(_ name: SnapshotName) {
    guard name.history == progress?.history, name.position.index >= progress?.snapshot?.index ?? 0
    else { return }
    progress?.snapshot = name.position
    if progress?.oldestSnapshot == nil { progress?.oldestSnapshot = name.position }
  }

  private mutating func snapshotFailed(now: Instant) {
    note(.snapshot, hasFailed: true)
    snapshotRetry.fail(now: now, delayMax: settings.retryIntervalMax)
  }

  private mutating func note(_ job: Upkeep, hasFailed: Bool) {
    if hasFailed { failedUpkeep.insert(job) } else { failedUpkeep.remove(job) }
  }

  mutating func merged(next: LogIndex?, now: Instant) {
    guard case .merge(let history) = snapshotJob else { preconditionFailure("no merge was begun") }
    snapshotJob = nil
    note(.merge, hasFailed: next == nil)
    // Each attempt reads a whole folder, so a target that refuses deletions is not asked often.
    guard let next else { return mergeRetry = Backoff(notBefore: now + upkeepInterval) }
    if history == progress?.history { nextToMerge = next }
  }

  private var upkeepInterval: Duration { min(settings.snapshotInterval, Self.pruneIntervalMax) }

  mutating func pruned(_ isComplete: Bool?, now: Instant) {
    snapshotJob = nil
    note(.prune, hasFailed: isComplete == nil)
    guard isComplete != false else { return }
    nextPrune = now + upkeepInterval
  }
}
