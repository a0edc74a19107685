public import ApusBase

/// The entries that a member holds in memory, and can append to the archive.
///
/// A member that has just joined, restarted or received a snapshot may lack the entries after the
/// archive's end. It asks its peers before it writes, and waits while one of them holds those.
public struct HeldEntries: Equatable, Sendable {
  /// On the peer port.
  public static let path = "/backup/held"

  /// The member can continue a history that ends at one of these entries.
  let ends: Range<LogIndex>
  /// The ID of its history, or empty if it has not found one yet.
  let history: String

  public var encoded: Bytes { Bytes("\(ends.lowerBound) \(ends.upperBound) \(history)".utf8) }

  func continues(_ survey: HistorySurvey) -> Bool {
    ends.contains(survey.end.index) && (history.isEmpty || history == survey.id.description)
  }
}

extension HeldEntries {
  public init?(decoding body: Bytes) {
    let words = String(decoding: body, as: UTF8.self).split(separator: " ")
    guard words.count >= 2, let first = LogIndex(words[0]), let last = LogIndex(words[1]),
      first <= last
    else { return nil }
    self.init(ends: first..<last, history: words.count > 2 ? String(words[2]) : "")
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
  }

  var heldEntries: HeldEntries? {
    guard conflict == nil, let first = progress == nil ? backlog.firstMarked : backlog.base.index
    else { return nil }
    return HeldEntries(
      ends: first..<backlog.end.index, history: progress?.history.description ?? "")
  }

  mutating func letOthersGoFirst(_ histories: [HistorySurvey], own: HistorySurvey?) {
    let missed =
      if progress == nil {
        histories.filter { backlog.relation(to: $0.end) == .unknown }
      } else {
        [own].compactMap(\.self).filter { $0.end.index < backlog.base.index }
      }
    guard isWriter, !missed.isEmpty else { return deferral = nil }
    guard let answers = deferral?.answers, let waited = deferral?.waited else {
      (deferral, isWriter, needsSurvey) = (deferral ?? Deferral(), false, true)
      return
    }
    guard answers.contains(where: { missed.contains(where: $0.continues) }) else {
      return deferral = nil
    }
    deferral?.answers = nil
    // A peer that has lost its access to the target must not stop the backup for good.
    guard waited < settings.pauseMax + settings.extraDelay else { return }
    if waited == .zero { actions.append(.report(.awaitingOthers)) }
    deferral?.waited += settings.surveyInterval
    isWriter = false
  }

  mutating func peersAnswered(_ answers: [HeldEntries]) {
    guard case .askPeers = logJob else { preconditionFailure("no peer was asked") }
    (logJob, needsSurvey) = (nil, true)
    deferral?.answers = answers
  }
}
