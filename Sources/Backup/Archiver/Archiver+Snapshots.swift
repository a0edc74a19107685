// Full snapshots, and the deletion of the files that they make unnecessary.

import ApusBase

extension Archiver {
  /// Bounds the time of a restore if the write rate is high.
  private static let entriesBetweenSnapshots: LogIndex = 10_000_000
  private static let pruneIntervalMax = Duration.seconds(3600)

  /// Retention also runs while writes fail, because the target may be full.
  mutating func beginSnapshotJob(_ progress: Progress, now: Instant) {
    if !logRetry.hasFailed, isSnapshotDue(progress), snapshotRetry.allows(now) {
      snapshotJob = .pin
      actions.append(.pin)
    } else if let retention = settings.retention, progress.snapshot != nil, now >= nextPrune {
      snapshotJob = .prune
      actions.append(.prune(retention, upTo: progress.history))
    }
  }

  /// The interval is measured between entries, so an idle cluster takes no snapshots.
  private func isSnapshotDue(_ progress: Progress) -> Bool {
    let end = backlog.end
    guard !needsSurvey, end.mark != .unknown, end.index >= archivedIndex else { return false }
    guard progress.isRestorable, let snapshot = progress.snapshot else { return true }
    guard end.index > snapshot.index else { return false }
    // The snapshot's time is in the future if its writer's clock was wrong.
    let elapsed = Duration.milliseconds(end.time) - .milliseconds(snapshot.time)
    return max(elapsed, .zero - elapsed) >= settings.snapshotInterval
      || end.index - snapshot.index >= Self.entriesBetweenSnapshots
  }

  mutating func pinned(_ index: LogIndex?, now: Instant) {
    snapshotJob = nil
    if let progress, let position = index.flatMap(backlog.position(at:)) {
      let name = SnapshotName(
        history: progress.history, position: position, writer: settings.member)
      snapshotJob = .write(name, began: now)
      actions.append(.writeSnapshot(name))
    } else {
      snapshotFailed(now: now)
    }
    trimBacklog()
  }

  mutating func snapshotWritten(_ succeeded: Bool, now: Instant) {
    guard case .write(let name, let began) = snapshotJob else {
      preconditionFailure("no snapshot was begun")
    }
    snapshotJob = nil
    guard succeeded else { return snapshotFailed(now: now) }
    // A target that is too slow causes one gap after another. Snapshots get half of its time then.
    snapshotRetry = Backoff(notBefore: now + (now - began))
    nextPrune = now
    noteSnapshot(name)
    if case .survey = logJob { logJob = .survey(missed: name) }
    actions.append(.report(.snapshotWritten(name)))
  }

  mutating func noteSnapshot(_ name: SnapshotName) {
    guard name.history == progress?.history, name.position.index > progress?.snapshot?.index ?? 0
    else { return }
    progress?.snapshot = name.position
  }

  private mutating func snapshotFailed(now: Instant) {
    snapshotRetry.fail(now: now, delayMax: settings.surveyInterval * 12)
  }

  mutating func pruned(_ isComplete: Bool?, now: Instant) {
    snapshotJob = nil
    guard isComplete != false else { return }
    nextPrune = now + min(settings.snapshotInterval, Self.pruneIntervalMax)
  }
}
