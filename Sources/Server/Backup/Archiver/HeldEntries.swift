public import ApusBase

/// The entries that a member holds in memory, and can append to the archive.
///
/// A member that has just joined, restarted or received a snapshot may lack the entries after the
/// archive's end. It asks its peers before it writes, and waits while one of them holds those.
///
/// Beyond the interval, that peer has about 45 s to take over, and about 15 minutes if its writes
/// then fail. Only the time in which this member can list the target counts. `backup snapshot` and
/// `backup reconfigure` end the wait if the archive has not grown for about 45 s, even if they
/// fail. The new timeline can then overlap the old one, which `backup check` does not report.
public struct HeldEntries: Equatable, Sendable {
  /// On the peer port.
  public static let path = "/backup/held"

  /// The member can continue a history that ends at this entry or later, once it has caught up.
  let first: LogIndex
  /// Whether it is trying to archive entries, or only waiting for the end of its interval.
  let isActive: Bool
  /// Nil if it has not found its history yet.
  let history: HistoryID?

  public var encoded: Bytes {
    Bytes("\(first) \(isActive ? 1 : 0) \(history?.description ?? "")".utf8)
  }

  func continues(_ survey: HistorySurvey) -> Bool {
    first <= survey.end.index && (history == nil || history == survey.id)
  }
}

extension HeldEntries {
  public init?(decoding body: Bytes, cluster: ClusterID) {
    let words = String(decoding: body, as: UTF8.self).split(separator: " ")
    guard words.count >= 2, let first = LogIndex(words[0]) else { return nil }
    self.init(
      first: first, isActive: words[1] == "1",
      history: words.dropFirst(2).first.flatMap { HistoryID(cluster: cluster, name: $0) })
  }
}

extension Archiver {
  /// The state of a member that would write, but lacks the entries after the archive's end.
  struct Deferral {
    /// The peers are asked before each survey. After it, they might have archived and released
    /// entries that the survey does not show.
    var answers: [HeldEntries]?
    /// Counts only while the target can be listed.
    var waited = Duration.zero
    /// The latest surveys before which no holder was active.
    var idleSurveys = 0
    /// The time in which `apusctl backup snapshot` has been repeating its request.
    var requested: ClosedRange<Instant>?
  }

  /// The time for a follower to step in, with two surveys at its slowest pace.
  private static let idleSurveysMax = 8

  func heldEntries(now: Instant) -> HeldEntries? {
    guard conflict == nil else { return nil }
    guard let progress else {
      return backlog.firstMarked.map { HeldEntries(first: $0, isActive: false, history: nil) }
    }
    return HeldEntries(
      first: backlog.base.index,
      isActive: pendingSince != nil && (isWriter || !isOverdue(now: now)),
      history: progress.history)
  }

  mutating func letOthersGoFirst(_ histories: [HistorySurvey], own: HistorySurvey?, now: Instant) {
    let missed =
      if progress == nil {
        histories.filter { backlog.relation(to: $0.end) == .unknown }
      } else {
        [own].compactMap(\.self).filter { $0.end.index < backlog.base.index }
      }
    guard isWriter, !missed.isEmpty else { return deferral = nil }
    guard var wait = deferral, let answers = wait.answers else {
      (deferral, isWriter, needsSurvey) = (deferral ?? Deferral(), false, !isStopping)
      return
    }
    let holders = answers.filter { missed.contains(where: $0.continues) }
    guard !holders.isEmpty else { return deferral = nil }
    if wait.waited == .zero { actions.append(.report(.awaitingOthers)) }
    wait.answers = nil
    wait.waited += settings.surveyInterval
    wait.idleSurveys = holders.contains(where: \.isActive) ? 0 : wait.idleSurveys + 1
    deferral = wait
    // A peer that cannot write must not stop the backup for good.
    isWriter =
      wait.idleSurveys > Self.idleSurveysMax || isSnapshotOverdue(now: now)
      || wait.waited > settings.pauseMax + settings.extraDelay
  }

  mutating func noteSnapshotRequest(now: Instant) {
    let since = snapshotRequestedSince(now: now) ?? now
    deferral?.requested = since...now
  }

  /// A request ends with its command, so that an attempt during an outage costs no entries later.
  private func snapshotRequestedSince(now: Instant) -> Instant? {
    deferral?.requested.flatMap {
      now - $0.upperBound < settings.surveyInterval ? $0.lowerBound : nil
    }
  }

  /// Whether the operator has waited long enough for a holder to write, and none has.
  private func isSnapshotOverdue(now: Instant) -> Bool {
    guard let requested = snapshotRequestedSince(now: now), let stall else { return false }
    return now - max(requested, stall.since) >= settings.surveyInterval * Self.idleSurveysMax
  }

  mutating func peersAnswered(_ answers: [HeldEntries]) {
    guard case .askPeers = logJob else { return precondition(isStopping, "no peer was asked") }
    (logJob, needsSurvey) = (nil, true)
    deferral?.answers = answers
  }
}
