public import ApusBase

/// How far a leader has archived. Followers ask for it, because listing a bucket costs money.
public struct LeaderProgress: Equatable, Sendable {
  /// What changes seldom. A follower takes it from the target, and not from the leader.
  struct Outline: Equatable {
    let snapshot: ArchivedPoint
    let settingsNumber: UInt32
    let lossCount: Int
  }

  /// On the peer port.
  public static let path = "/backup/progress"

  let outline: Outline
  let end: LogPosition

  public var encoded: Bytes {
    Bytes(
      "\(outline.snapshot.name) \(outline.settingsNumber) \(outline.lossCount) \(end.fields)".utf8)
  }
}

extension LeaderProgress {
  public init?(decoding body: Bytes, cluster: ClusterID) {
    let words = String(decoding: body, as: UTF8.self).split(separator: " ")
    guard words.count >= 4, let snapshot = ArchivedPoint(cluster: cluster, name: words[0]),
      let number = UInt32(words[1]), let lossCount = Int(words[2]),
      case let fields = words[3].split(separator: "-"), fields.count == 4,
      let end = LogPosition(fields: fields)
    else { return nil }
    self.init(
      outline: Outline(snapshot: snapshot, settingsNumber: number, lossCount: lossCount), end: end)
  }
}

extension Archiver {
  /// Nil unless this member knows its history to be in order.
  var ownProgress: LeaderProgress? {
    guard let progress, progress.isRestorable, let snapshot = progress.snapshot,
      let end = progress.end, let agreedSettings
    else { return nil }
    return LeaderProgress(
      outline: LeaderProgress.Outline(
        snapshot: ArchivedPoint(progress.history, snapshot), settingsNumber: agreedSettings.number,
        lossCount: Set(audit.losses.map(\.history)).count), end: end)
  }

  mutating func askLeaderIfDue(now: Instant) {
    guard settings.paysForRequests, !isLeader, leader != 0, !isStopping, now >= nextLeaderQuery
    else { return }
    nextLeaderQuery = now + settings.surveyInterval
    actions.append(.askLeader(leader))
  }

  /// A response can only postpone surveys. Without one, as under etcd, they become due as usual.
  mutating func leaderReported(_ report: LeaderProgress, now: Instant) {
    guard logJob == nil, !needsSurvey, !isLeader, deferral == nil else { return }
    defer { leaderOutline = report.outline }
    let own = ownProgress?.outline
    // A leader whose folder is not shared differs for good, so only a change causes a survey.
    if report.outline != own, report.outline != leaderOutline {
      (needsSurvey, audit.isNeeded) = (true, true)
      return
    }
    guard !isWriter, report.outline.snapshot == own?.snapshot,
      backlog.relation(to: report.end) != .differs
    else { return }
    if report.end.index > archivedIndex {
      progress?.end = report.end
      (surveyedIndex, lastSurvey) = (report.end.index, nil)
      trimBacklog()
    }
    guard !isOverdue(now: now) else { return }
    stall = nil
    nextSurvey = now + settings.surveyInterval.scaled(by: .random(in: 1.25..<1.5, using: &random))
    nextFullSurvey = now + settings.idleInterval
  }
}
