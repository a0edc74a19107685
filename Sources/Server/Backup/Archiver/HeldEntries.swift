public import ApusBase

/// The entries that a member holds in memory, and can append to the archive.
///
/// A member that has just joined, restarted or received a snapshot may lack the entries after the
/// archive's end. It asks its peers before it writes, and waits while one of them holds those.
public struct HeldEntries: Equatable, Sendable {
  /// On the peer port.
  public static let path = "/backup/held"

  /// The member can continue a history that ends at this entry or later, once it has caught up.
  let first: LogIndex
  /// Whether it is trying to archive entries, or only waiting for the end of its interval.
  let isActive: Bool
  /// The ID of its history, or empty if it has not found one yet.
  let history: String

  public var encoded: Bytes { Bytes("\(first) \(isActive ? 1 : 0) \(history)".utf8) }

  func continues(_ survey: HistorySurvey) -> Bool {
    first <= survey.end.index && (history.isEmpty || history == survey.id.description)
  }
}

extension HeldEntries {
  public init?(decoding body: Bytes) {
    let words = String(decoding: body, as: UTF8.self).split(separator: " ")
    guard words.count >= 2, let first = LogIndex(words[0]) else { return nil }
    self.init(
      first: first, isActive: words[1] == "1", history: words.count > 2 ? String(words[2]) : "")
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
  }

  /// The time for a follower to step in, with two surveys at its slowest pace.
  private static let idleSurveysMax = 8

  func heldEntries(now: Instant) -> HeldEntries? {
    guard conflict == nil else { return nil }
    guard let progress else {
      return backlog.firstMarked.map { HeldEntries(first: $0, isActive: false, history: "") }
    }
    return HeldEntries(
      first: backlog.base.index,
      isActive: pendingSince != nil && (isWriter || !isOverdue(now: now)),
      history: progress.history.description)
  }

  mutating func letOthersGoFirst(_ histories: [HistorySurvey], own: HistorySurvey?) {
    let missed =
      if progress == nil {
        histories.filter { backlog.relation(to: $0.end) == .unknown }
      } else {
        [own].compactMap(\.self).filter { $0.end.index < backlog.base.index }
      }
    guard isWriter, !missed.isEmpty else { return deferral = nil }
    guard var wait = deferral, let answers = wait.answers else {
      (deferral, isWriter, needsSurvey) = (deferral ?? Deferral(), false, true)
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
      wait.idleSurveys > Self.idleSurveysMax
      || wait.waited > settings.pauseMax + settings.extraDelay
  }

  mutating func peersAnswered(_ answers: [HeldEntries]) {
    guard case .askPeers = logJob else { preconditionFailure("no peer was asked") }
    (logJob, needsSurvey) = (nil, true)
    deferral?.answers = answers
  }
}
