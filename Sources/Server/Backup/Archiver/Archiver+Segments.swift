import ApusBase

extension Archiver {
  /// How long an entry waits for others to share its file, by default. The rest of one second is
  /// left for the timer and the upload.
  private static let segmentDelay = Duration.milliseconds(600)
  /// A backlog of this size is written without waiting.
  private static let earlySegmentBytes = 4 << 20
  static let segmentBytesMax = 16 << 20
  /// Samples are repeated, because a single slow upload would make the clock look wrong.
  private static let segmentsPerClockSample = 100

  func isSegmentDue(now: Instant) -> Bool {
    guard isWriter, let progress, let pendingSince,
      backlog.end.index > max(archivedIndex, backlog.base.index)
    else { return false }
    // Other members need the first segment to find the history. And until the log has reached a
    // snapshot, the catalog shows a gap before that snapshot.
    let isUrgent = isStopping || progress.end == nil || archivedIndex < snapshotIndex
    let delay = Self.segmentDelay + (awaitedSince == nil ? settings.extraDelay : .zero)
    return isUrgent || now - pendingSince >= delay
      || backlog.bytes >= min(Self.earlySegmentBytes, settings.bufferBytes / 4)
  }

  private var snapshotIndex: LogIndex {
    if case .write(let name, _) = snapshotJob {
      name.position.index
    } else {
      progress?.snapshot?.index ?? 0
    }
  }

  mutating func beginSegment(now: Instant) {
    guard let progress else { return }
    if let end = progress.end, backlog.relation(to: end) == .differs { return loseHistory() }
    let previous = max(archivedIndex, backlog.base.index)
    let (batches, last, timing) = backlog.batches(after: previous, limit: Self.segmentBytesMax)
    let name = SegmentName(
      folder: folder(for: previous + 1, progress), first: previous + 1, last: last,
      writer: settings.member, timing: timing)
    logJob = .write(name)
    let sample = takeClockSample(for: name, clock: timing.clock, now: now)
    actions.append(
      .writeSegment(
        Segment(
          name: name, previousMark: backlog.mark(at: previous), settings: settings.apply,
          hashes: hashes.results(through: last.revision), batches: batches), sample))
  }

  private mutating func takeClockSample(for name: SegmentName, clock: ClockID, now: Instant)
    -> ClockSample?
  {
    guard settings.extraDelay > .zero, let applied = backlog.arrival(after: name.last.index - 1)
    else { return nil }
    if let (last, left) = clockSample, last.folder == name.folder, last.clock == clock, left > 0 {
      clockSample = (last, left - 1)
      return nil
    }
    // This is the time on the segment's clock, even if the wall clock has been set since.
    let sample = ClockSample(
      folder: name.folder, clock: clock, time: name.last.time + (now - applied).archiveTime)
    clockSample = (sample, Self.segmentsPerClockSample)
    return sample
  }

  /// A gap begins a new folder, whose name tells every later writer that a snapshot is needed.
  private func folder(for first: LogIndex, _ progress: Progress) -> LogFolder {
    guard let folder = progress.folder, first == archivedIndex + 1 else {
      return LogFolder(history: progress.history, first: first, since: first)
    }
    if progress.segmentsInFolder < settings.segmentsPerFolder { return folder }
    return LogFolder(history: progress.history, first: first, since: folder.since)
  }

  mutating func segmentWritten(_ succeeded: Bool, now: Instant) {
    guard case .write(let name) = logJob else { preconditionFailure("no segment was begun") }
    logJob = nil
    guard succeeded else {
      clockSample = nil
      return logJobFailed(now: now)
    }
    (logRetry, deferral) = (Backoff(), nil)
    guard var progress, progress.history == name.history else { return }
    if let end = progress.end, name.first > end.index + 1 {
      actions.append(.report(.gap(missing: end.index + 1...name.first - 1)))
    }
    progress.segmentsInFolder = progress.folder == name.folder ? progress.segmentsInFolder + 1 : 1
    progress.folder = name.folder
    progress.end = name.last
    self.progress = progress
    hasWrittenSinceSurvey = true
    hashes.remove(through: name.last.revision)
    trimBacklog()
  }
}
