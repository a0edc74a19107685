// Whether this member writes the backup.
//
// The leader does, and a follower steps in if the archive stops growing. But a member that has missed
// entries lets others go first, because it would leave a gap or begin a new history (`HeldEntries`).

import ApusBase

extension Archiver {
  /// A former leader keeps writing until it sees files of its successor, which may be an etcd.
  mutating func leaderChanged(to new: MemberID, now: Instant) {
    guard new != leader else { return }
    leader = new
    clock.probeSoon()
    nextSurvey = min(nextSurvey, now + settings.surveyInterval)
    if isLeader {
      // Even a writer must learn where the previous leader stopped.
      (isWriter, needsSurvey) = (conflict == nil, true)
      audit.isNeeded = true
    } else if progress == nil {
      isWriter = false
    }
  }

  mutating func startWriting() {
    if !isWriter { (isWriter, needsSurvey) = (conflict == nil, true) }
  }

  /// - Parameter own: the one of `histories` that is proved to be this cluster's.
  mutating func chooseRole(_ histories: [HistorySurvey], own: HistorySurvey?, now: Instant) {
    let mustWrite = hasStalled(histories, now: now) || isLeader || isStopping || mayReconfigure
    let keepsWriting = isWriter && progress != nil && !(own.map(hasOtherWriter) ?? false)
    isWriter = conflict == nil && (mustWrite || keepsWriting)
    letOthersGoFirst(histories, own: own, now: now)
  }

  /// Whether a member with a better claim has written since this member's previous survey.
  private func hasOtherWriter(_ history: HistorySurvey) -> Bool {
    history.tail.contains { segment in
      segment.last.index > surveyedIndex && segment.writer != settings.member
        && (segment.writer == leader || segment.writer < settings.member)
    }
  }

  /// Whether the archive has not grown for a whole interval although it lacks entries.
  private mutating func hasStalled(_ histories: [HistorySurvey], now: Instant) -> Bool {
    let ends = histories.map(\.end).filter { backlog.relation(to: $0) != .differs }
    guard pendingSince != nil || progress == nil else {
      stall = nil
      return false
    }
    if let stall, stall.ends == ends {
      // A member whose log does not reach the archive's end finds its history by the next segment.
      let awaitsSegment = progress == nil && !ends.isEmpty
      let wait = settings.surveyInterval + (awaitsSegment ? settings.extraDelay : .zero)
      return now - stall.since >= wait && (progress == nil || isOverdue(now: now))
    }
    stall = (ends, now)
    return false
  }

  /// Whether a working writer would have archived this member's pending entries by now.
  func isOverdue(now: Instant) -> Bool {
    guard let pendingSince else { return false }
    return now - pendingSince >= settings.surveyInterval + settings.extraDelay
      || now - (awaitedSince ?? now) >= settings.surveyInterval
      || backlog.bytes >= settings.bufferBytes / 2
  }
}
