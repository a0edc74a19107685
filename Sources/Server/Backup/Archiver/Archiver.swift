public import ApusBase
public import RaftActor
import StoreActor

/// Decides what one member writes to the archive, and when. A value without I/O.
///
/// Every member keeps the entries that it has applied until it knows them to be archived. The leader
/// writes them. Another member steps in if the archive stops growing, for example because etcd leads.
/// Writers coordinate through the target, and need no lock: committed entries are the same
/// everywhere, so two writers merely write overlapping files.
public struct Archiver {
  /// What this member knows of the history that its Raft log belongs to.
  struct Progress {
    let history: HistoryID
    /// The last archived entry; nil while a new history has no segment.
    var end: LogPosition?
    var folder: LogFolder?
    var segmentsInFolder = 0
    /// The newest snapshot.
    var snapshot: LogPosition?
    var oldestSnapshot: LogPosition?
    var settingsFile: SettingsFile?
    /// The highest entry that the history has ever been seen to hold.
    var highestIndex: LogIndex = 0

    var lastIndex: LogIndex { max(end?.index ?? 0, snapshot?.index ?? 0) }

    var hasFiles: Bool { end != nil || snapshot != nil }

    /// As far as the names of the newest files show.
    var isRestorable: Bool {
      guard let snapshot else { return false }
      return snapshot.index + 1 >= folder?.since ?? 0 && lastIndex >= highestIndex
    }
  }

  /// Surveys and segments take turns, so that a survey sees all segments of this member.
  enum LogJob {
    /// A snapshot that is completed during the survey may be missing from its result.
    case survey(missed: SnapshotName?)
    case confirm([HistorySurvey])
    case askPeers
    case writeSettings(SettingsFile)
    case write(SegmentName)
  }

  /// Slow work, which runs concurrently with the ``LogJob``.
  enum SnapshotJob {
    case pin
    case write(SnapshotName, began: Instant)
    case prune
    case audit
    case merge(HistoryID)
    case readBack(HistoryID, expected: LogIndex, isFull: Bool)
  }

  /// A batch cannot be split among segments, because the revisions within it are not known.
  private static let recoveredBytesMax = 64 << 20

  let settings: Settings
  var random: SeededGenerator
  var backlog: Backlog
  var clock: ApplyClock
  var progress: Progress? {
    didSet {
      if progress?.history != oldValue?.history {
        (inspection, nextToMerge, failedUpkeep) = (Inspection(), nil, [])
      }
    }
  }
  var leader: MemberID = 0
  var isWriter = false
  var isStopping = false
  /// When the oldest entry arrived that is not known to be archived.
  var pendingSince: Instant?
  var actions: [Action] = []

  var logJob: LogJob?
  var logRetry = Backoff()
  /// Nothing may be written before the next survey.
  var needsSurvey = true
  var hasWrittenSinceSurvey = false
  var nextSurvey = Instant.zero
  /// Until then, a follower's survey may list only the last folder of `lastSurvey`.
  var nextFullSurvey = Instant.zero
  var lastSurvey: HistorySurvey?
  var nextLeaderQuery = Instant.zero
  var leaderOutline: LeaderProgress.Outline?
  /// The last sample that this member has written, and how many more segments it serves for.
  var clockSample: (last: ClockSample, segmentsLeft: Int)?
  /// The last archived entry as of the previous survey.
  var surveyedIndex: LogIndex = 0
  /// The ends of the archive, since a survey found them while entries were pending.
  var stall: (ends: [LogPosition], since: Instant)?
  var deferral: Deferral?

  var snapshotJob: SnapshotJob?
  var snapshotRetry = Backoff()
  var nextPrune = Instant.zero
  var nextRepair = Instant.zero
  /// A snapshot that needs a successor: it has an earlier key or format, or its successor was lost.
  var outdatedSnapshot: LogPosition?
  /// See ``LogMerge/from``.
  var nextToMerge: LogIndex?
  var mergeRetry = Backoff()
  var inspection = Inspection()
  var audit: Audit
  /// The jobs whose last attempt has failed.
  var failedUpkeep: Set<Upkeep> = []
  /// Histories that a copy of this cluster has also written to. They are never continued.
  var forkedHistories: Set<HistoryID> = []

  /// How this member's settings differ from the target's.
  var conflict: String?
  /// The last settings file that this member has seen, in case the target loses it.
  var lastSettingsFile: SettingsFile?
  /// The operator has asked this member to replace the target's settings with its own.
  var mayReconfigure = false
  /// The entries up to which the operator has asked for a snapshot, and for a read-back.
  var requestedSnapshot: LogIndex = 0
  var requestedCheck: LogIndex = 0
  /// Entries that are archived without the interval's delay. The operator waits for the one. With
  /// the other a member has started, which may be unable to recognise the history until it grows.
  var awaited: (request: LogIndex, start: LogIndex) = (0, 0)

  var hashes = HashSchedule()

  /// - Parameter remembered: the last ``Action/remember(_:)`` before this start.
  public init(settings: Settings, remembered: [ArchivedPoint] = [], generator: SeededGenerator) {
    audit = Audit(expected: remembered)
    self.settings = settings
    random = generator
    clock = ApplyClock(process: .random(in: 1...UInt32.max, using: &random))
    backlog = Backlog(bytesMax: settings.bufferBytes)
  }

  var isLeader: Bool { leader == settings.member }

  /// Whether a member that is shutting down has nothing more to wait for.
  public var isFinished: Bool {
    // A member that waits for others looks once more whether they have written.
    let isSurveying = if case .survey = logJob { true } else { false }
    let lacksPlace = deferral == nil ? progress == nil : !isSurveying
    let cannotWrite = lacksPlace || logRetry.hasFailed || conflict != nil
    return isStopping && (pendingSince == nil || cannotWrite)
  }

  public func status(now: Instant) -> Status {
    let hasFailed = isWriter && (damage != nil || inspection.hasFailed)
    return Status(
      isWriter: isWriter, isWaiting: deferral?.waited ?? .zero > .zero,
      isRestorable: progress?.isRestorable == true && conflict == nil && !hasFailed,
      lag: canFindHistory ? now - (pendingSince ?? now) : .zero, end: progress?.end,
      snapshot: progress?.snapshot, bufferedBytes: backlog.bytes, history: progress?.history,
      conflict: conflict, damage: isWriter ? damage : nil, hasReadBackFailed: hasFailed,
      readBackAge: inspection.intactAt.map { now - $0 },
      checkedIndex: isAudited ? inspection.checkedIndex : 0,
      provedIndex: progress.flatMap { $0.lastIndex <= backlog.end.index ? $0.lastIndex : nil } ?? 0,
      losses: audit.losses,
      failedUpkeep: isWriter ? Upkeep.allCases.filter(failedUpkeep.contains) : [],
      forFollowers: isWriter && !logRetry.hasFailed ? ownProgress : nil, held: heldEntries(now: now)
    )
  }

  /// The entries of a restarted member's WAL that it passes in first, as one batch.
  ///
  /// - Parameter applied: the last entry that the store holds.
  public static func recoverable(from log: [Entry], applied: LogIndex) -> [Entry] {
    var size = 0
    let newest = log.prefix { $0.index <= applied }.reversed().prefix { entry in
      defer { size += entry.data.count }
      return size < recoveredBytesMax
    }
    return newest.first?.index == applied ? newest.reversed() : []
  }

  // MARK: - Inputs

  public mutating func step(_ input: Input, now: Instant) {
    switch input {
    case .applied(let batch, let instant): append(batch, appliedAt: instant)
    case .installed(let index): skip(to: index, now: now)
    case .leader(let leader): leaderChanged(to: leader, now: now)
    case .surveyed(let histories): surveyed(histories, now: now)
    case .confirmed(let succeeded): confirmed(succeeded, now: now)
    case .segmentWritten(let succeeded): segmentWritten(succeeded, now: now)
    case .pinned(let index): pinned(index, now: now)
    case .snapshotWritten(let isStored): snapshotWritten(isStored, now: now)
    case .hashed(let hash): hashes.finish(hash, now: now)
    case .pruned(let isComplete): pruned(isComplete, now: now)
    case .probed(let began): clock.probed(began: began)
    case .settingsWritten(let succeeded): settingsWritten(succeeded, now: now)
    case .merged(let next): merged(next: next, now: now)
    case .readBack(let result): readBack(result, now: now)
    case .audited(let result): audited(result, now: now)
    case .leaderReported(let report): leaderReported(report, now: now)
    case .peersAnswered(let answers): peersAnswered(answers)
    case .request(let request): accept(request, now: now)
    case .stop:
      // If all members stop together, none of them can rely on another.
      isStopping = true
      logRetry = Backoff()
      // The member can no longer reach its peers.
      if case .askPeers = logJob { logJob = nil }
      startWriting()
    }
  }

  /// Begins the work that is due. Call it after inputs, and about ten times a second.
  public mutating func takeActions(now: Instant) -> [Action] {
    if leader != 0, !isStopping, clock.beginProbe(now: now) { actions.append(.probe(began: now)) }
    if logJob == nil, logRetry.allows(now) { beginLogJob(now: now) }
    askLeaderIfDue(now: now)
    if snapshotJob == nil, !isStopping { beginAuditIfDue(now: now) }
    if isWriter, !isStopping, let progress, let agreedSettings {
      if snapshotJob == nil { beginSnapshotJob(progress, agreedSettings, now: now) }
      if pendingSince != nil, !logRetry.hasFailed, hashes.begin(now: now) { actions.append(.hash) }
    }
    defer { actions = [] }
    return actions
  }

  private mutating func accept(_ request: BackupRequest, now: Instant) {
    switch request.action {
    case .report: break
    case .check:
      awaited.request = request.index
      if isWriter { requestedCheck = request.index }
      if request.index != audit.requested {
        (audit.requested, audit.isNeeded) = (request.index, true)
      }
    case .acceptLoss:
      if audit.accepted != audit.losses { (audit.accepted, audit.isNeeded) = (audit.losses, true) }
    case .snapshot:
      awaited.request = request.index
      if isWriter { requestedSnapshot = request.index }
      noteSnapshotRequest(now: now)
    case .reconfigure: (mayReconfigure, needsSurvey) = (true, true)
    }
  }

  private mutating func append(_ batch: AppliedBatch, appliedAt: Instant) {
    var batch = batch
    if let last = batch.entries.lastIndex(where: \.foundsCluster) {
      // The cluster that follows such an entry must not continue the history before it.
      backlog.restart(after: batch.entries[last].index)
      forgetHistory()
      batch.entries.removeFirst(last + 1)
      if batch.entries.isEmpty { return }
    }
    if settings.extraDelay > .zero,
      let start = batch.entries.last(where: { $0.request?.kind == .clusterMemberAttributesSet })
    {
      awaited.start = start.index
    }
    backlog.append(batch, at: appliedAt, timing: clock.timing(of: batch, appliedAt: appliedAt))
    if pendingSince == nil, batch.lastIndex > archivedIndex { pendingSince = appliedAt }
  }

  /// Other members have the skipped entries, and may still archive them.
  private mutating func skip(to index: LogIndex, now: Instant) {
    backlog.restart(after: index)
    if isWriter { (isWriter, needsSurvey) = (false, true) }
    if pendingSince == nil, index > archivedIndex { pendingSince = now }
  }

  private mutating func beginLogJob(now: Instant) {
    if !needsSurvey, isWriter, let progress, agreedSettings == nil {
      beginSettingsFile(progress)
    } else if !needsSurvey, isSegmentDue(now: now) {
      beginSegment(now: now)
    } else if isSurveyDue(now: now) {
      beginSurvey(now: now)
    }
  }

  // MARK: - Progress

  var archivedIndex: LogIndex { progress?.end?.index ?? 0 }

  /// When the first awaited entry arrived that is not archived.
  var awaitedSince: Instant? {
    [awaited.request, awaited.start].filter { $0 > archivedIndex }.min()
      .flatMap { backlog.arrival(after: $0 - 1) }
  }

  /// Without a mark, a member can neither recognise a history nor begin one.
  var canFindHistory: Bool { progress != nil || backlog.end.mark != .unknown }

  /// Releases the entries that are archived.
  mutating func trimBacklog() {
    let archived = archivedIndex
    if archived >= backlog.base.index { pendingSince = backlog.arrival(after: archived) }
    // The position of the view that is being opened must remain known.
    if case .pin = snapshotJob { return }
    backlog.remove(through: archived)
  }

  mutating func forgetHistory() {
    progress = nil
    stall = nil
    needsSurvey = true
    pendingSince = backlog.arrival(after: 0)
  }
}

/// Delays the next attempt after failures, for twice as long each time.
struct Backoff {
  private var delay = Duration.zero
  private var next = Instant.zero

  var hasFailed: Bool { delay > .zero }

  init(notBefore next: Instant = .zero) { self.next = next }

  func allows(_ now: Instant) -> Bool { now >= next }

  mutating func fail(now: Instant, delayMax: Duration) {
    delay = min(max(delay * 2, .milliseconds(200)), delayMax)
    next = now + delay
  }
}
