// Whether this member writes the backup.
//
// The leader goes first, and then the followers. A member that has missed entries goes last, even if
// it leads, because it would leave a gap or begin a new history where another member can continue.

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
    let goesLast = hasMissedEntries(after: histories)
    let hasStalled = hasStalled(histories, grace: goesLast ? grace : .zero, now: now)
    let keepsWriting = isWriter && progress != nil && !(own.map(hasOtherWriter) ?? false)
    let hasClaim = !goesLast && (isLeader || isStopping || keepsWriting)
    let wasWriter = isWriter
    isWriter = conflict == nil && (hasClaim || hasStalled || mayReconfigure)
    if wasWriter, !isWriter, goesLast, isLeader { actions.append(.report(.awaitingOthers)) }
  }

  /// Whether the archive ends among entries that this member has missed, and that others may hold.
  func hasMissedEntries(after histories: [HistorySurvey]) -> Bool {
    guard backlog.followsMissedEntries else { return false }
    if let progress { return progress.hasFiles && archivedIndex < backlog.base.index }
    return histories.contains {
      backlog.relation(to: $0.end) == .unknown && $0.end.index > settings.forcedAt
    }
  }

  /// How much later a member that has missed entries steps in. Another follower needs two surveys,
  /// at its slowest pace. If all members have missed entries, only the leader should step in.
  private var grace: Duration { settings.surveyInterval * (isLeader ? 7 : 9) }

  /// Whether a member with a better claim has written since this member's previous survey.
  private func hasOtherWriter(_ history: HistorySurvey) -> Bool {
    history.tail.contains { segment in
      segment.last.index > surveyedIndex && segment.writer != settings.member
        && (segment.writer == leader || segment.writer < settings.member)
    }
  }

  /// Whether the archive has not grown for a whole interval although it lacks entries.
  private mutating func hasStalled(_ histories: [HistorySurvey], grace: Duration, now: Instant)
    -> Bool
  {
    let ends = histories.map(\.end).filter { backlog.relation(to: $0) != .differs }
    guard pendingSince != nil || progress == nil else {
      stall = nil
      return false
    }
    if let stall, stall.ends == ends {
      // A follower whose log does not reach the archive's end finds its history by the next segment.
      let awaitsSegment = progress == nil && !ends.isEmpty && !isLeader
      let wait = settings.surveyInterval + grace + (awaitsSegment ? settings.extraDelay : .zero)
      return now - stall.since >= wait && (progress == nil || isOverdue(grace: grace, now: now))
    }
    stall = (ends, now)
    return false
  }

  /// Whether a working writer would have archived this member's pending entries by now.
  func isOverdue(grace: Duration = .zero, now: Instant) -> Bool {
    guard let pendingSince else { return false }
    let wait = settings.surveyInterval + grace
    return now - pendingSince >= wait + settings.extraDelay
      || awaitedSince.map { now - $0 >= wait } == true
      || backlog.bytes >= settings.bufferBytes / 2
  }
}
