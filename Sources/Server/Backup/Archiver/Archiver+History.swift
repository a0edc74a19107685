// Which history a member's entries belong to.
//
// A member continues a history only if it can prove that the last archived entry is in its own Raft
// log (`EntryMark`). Otherwise it begins a new one, which costs a snapshot but is never wrong.

import ApusBase

extension Archiver {
  /// A long `--backup-interval` slows a follower's surveys down by at most this factor.
  private static let surveySlowdownMax = 3

  func isSurveyDue(now: Instant) -> Bool {
    guard canFindHistory else { return false }
    let isUnsettled =
      pendingSince != nil || hasWrittenSinceSurvey || progress?.isRestorable != true
    return needsSurvey || (isUnsettled && now >= nextSurvey) || now >= nextFullSurvey
  }

  mutating func beginSurvey(now: Instant) {
    if let deferral, deferral.answers == nil, !isStopping {
      logJob = .askPeers
      return actions.append(.askPeers)
    }
    let isRoutine =
      !needsSurvey && !(isLeader && isWriter) && now < nextFullSurvey
      && progress?.isRestorable == true
      && lastSurvey?.tail.last?.folder == progress?.folder
      && lastSurvey?.snapshot?.position == progress?.snapshot
    if !isRoutine {
      nextFullSurvey =
        now + (conflict == nil ? settings.idleInterval : settings.retryIntervalMax)
    }
    logJob = .survey(missed: nil)
    actions.append(
      .survey(
        Survey(
          cluster: settings.cluster, oldest: progress?.history, known: isRoutine ? lastSurvey : nil,
          segmentsPerFolder: settings.segmentsPerFolder)))
  }

  private mutating func scheduleSurvey(after own: HistorySurvey?, now: Instant) {
    var interval = settings.surveyInterval
    if isLeader, isWriter {
      interval = settings.routineInterval
    } else if own?.snapshot != nil, settings.paysForRequests, deferral == nil {
      interval = min(interval + settings.extraDelay, interval * Self.surveySlowdownMax)
    }
    // The random part keeps two followers from stepping in at the same moment.
    nextSurvey = now + interval.scaled(by: .random(in: 1..<1.25, using: &random))
  }

  mutating func surveyed(_ histories: [HistorySurvey]?, now: Instant) {
    guard case .survey(let missed) = logJob else { preconditionFailure("no survey was begun") }
    logJob = nil
    guard let histories else { return logJobFailed(now: now) }
    (needsSurvey, hasWrittenSinceSurvey) = (false, false)
    let own = histories.last { isOwn($0, isCurrent: false) }
    compareSettings(with: histories, own: own)
    guard adopt(own, missed: missed) else { return }
    chooseRole(histories, own: own, now: now)
    scheduleSurvey(after: own, now: now)
    surveyedIndex = archivedIndex
    // A history that is ahead is either this cluster's, if this member lags, or another one's.
    if isWriter, progress == nil || archivedIndex > backlog.end.index {
      logJob = .confirm(histories)
      actions.append(.confirm)
    } else if deferral == nil, !isWriter || (pendingSince == nil && agreedSettings != nil) {
      logRetry = Backoff()
    }
  }

  /// The member has now applied everything that its cluster had committed before the survey.
  mutating func confirmed(_ succeeded: Bool, now: Instant) {
    guard case .confirm(let histories) = logJob else { preconditionFailure("no read was begun") }
    logJob = nil
    guard succeeded else { return logJobFailed(now: now) }
    logRetry = Backoff()
    let own = histories.last { isOwn($0, isCurrent: true) }
    compareSettings(with: histories, own: own)
    guard adopt(own), progress == nil, isWriter else { return }
    guard canFindHistory else { return forgetHistory() }
    let highest = histories.map(\.id.number).max() ?? 0
    let history = HistoryID(
      cluster: settings.cluster, number: min(highest, .max - 1) + 1,
      nonce: .random(in: 0...UInt32.max, using: &random))
    progress = Progress(history: history)
    actions.append(.report(.historyBegun(history)))
  }

  mutating func logJobFailed(now: Instant) {
    needsSurvey = true
    deferral?.answers = nil
    logRetry.fail(now: now, delayMax: settings.surveyInterval)
  }

  /// - Parameter isCurrent: whether the member has applied all entries that can be in its history.
  private func isOwn(_ history: HistorySurvey, isCurrent: Bool) -> Bool {
    guard !forkedHistories.contains(history.id) else { return false }
    let isProven = history.id == progress?.history
    return switch backlog.relation(to: history.end) {
    case .same: isProven || history.end.index > settings.forcedAt
    case .unknown: isProven
    case .ahead: isProven && !isCurrent
    case .differs: false
    }
  }

  /// Takes the target's word for the progress. Returns false if the history has been lost.
  private mutating func adopt(_ history: HistorySurvey?, missed: SnapshotName? = nil) -> Bool {
    lastSurvey = history
    guard let history else {
      guard progress?.hasFiles == true else { return true }
      loseHistory()
      return false
    }
    if history.id != progress?.history { actions.append(.report(.historyFound(history.id))) }
    let before = history.id == progress?.history ? progress : nil
    progress = Progress(
      history: history.id, end: history.end, folder: history.tail.last?.folder,
      segmentsInFolder: history.tail.count, snapshot: history.snapshot?.position,
      oldestSnapshot: history.oldestSnapshot?.position, settingsFile: history.settingsFiles.last,
      highestIndex: before.map { max($0.highestIndex, $0.lastIndex) } ?? 0)
    if before?.snapshot != progress?.snapshot { failedUpkeep.remove(.snapshot) }
    if let missed { noteSnapshot(missed) }
    if let before, let progress, progress.lastIndex < before.lastIndex {
      actions.append(.report(.damaged("the files after \(history.end.text) are no longer listed")))
    } else if let lost = before?.snapshot, progress?.snapshot?.index ?? 0 < lost.index {
      actions.append(.report(.damaged("the snapshot of \(lost.text) is no longer listed")))
      outdatedSnapshot = progress?.snapshot
    }
    trimBacklog()
    return true
  }

  mutating func loseHistory() {
    if let progress { actions.append(.report(.historyLost(progress.history))) }
    forgetHistory()
  }
}
