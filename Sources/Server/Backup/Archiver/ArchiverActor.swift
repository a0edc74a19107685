public import ApusActors
public import ApusBase
public import ApusStorage
public import StoreActor
import Synchronization

/// The member around an ``ArchiverActor``. No call may block.
public protocol ArchiverHost: Sendable {
  /// See ``Archiver/Action/confirm``.
  func confirm(_ done: @escaping @Sendable (Bool) -> Void)
  func hash(_ done: @escaping @Sendable (KeyValueHash?) -> Void)
  /// Asks the store for a view, which arrives as ``ArchiverActor/Input/pinned(_:)``.
  func pin()
  /// Calls `done` only if the leader responds.
  func askLeader(_ leader: MemberID, _ done: @escaping @Sendable (LeaderProgress) -> Void)
  /// Calls `done` once, with the responses that arrive in time.
  func askPeers(_ done: @escaping @Sendable ([HeldEntries]) -> Void)

  func report(_ event: Archiver.Event)
  func publish(_ status: Archiver.Status)
  /// These three are called on any of the archiver's threads.
  func foundTarget(onDataDisk: Bool)
  func wrote(bytes: Int)
  func failed(to operation: String, _ error: any Error)
}

/// Steps an ``Archiver`` and carries out its actions.
///
/// The actor never blocks. Two further threads wait for the target: one for surveys and segments,
/// and one for snapshots and the upkeep of older files. So memory stays bounded while the target hangs.
///
/// Entries come from the store and not from the WAL. They are therefore committed, and have their
/// times and revisions, and a failing target never delays the deletion of WAL segments. The price
/// is a buffer in memory on every member.
public actor ArchiverActor: InboxActor {
  public enum Input: Sendable {
    case tick
    case step(Archiver.Input)
    case pinned(Result<SnapshotSource, BackendError>)
  }

  public static let tickInterval = Duration.milliseconds(100)

  public nonisolated let executor: any ActorExecutor
  public nonisolated let inbox: Inbox<Input>
  private let feed: ArchiveFeed
  private let target: any BackupTarget
  private let scratchDirectory: String
  private let memory: BackupMemory
  private let origin: Origin
  /// The history for which the target is known to have the ``origin``.
  private nonisolated let historyWithOrigin = Mutex<HistoryID?>(nil)
  private let host: any ArchiverHost
  private let logThread: any ActorExecutor
  private let snapshotThread: any ActorExecutor
  private var archiver: Archiver
  private nonisolated let finished = Atomic(false)

  /// - Parameter scratchDirectory: holds a snapshot while it is uploaded.
  public init(
    settings: Archiver.Settings, feed: ArchiveFeed, target: any BackupTarget,
    scratchDirectory: String, memory: BackupMemory, origin: Origin, host: any ArchiverHost
  ) throws(SystemCallError) {
    executor = try ThreadExecutor(name: "apus-backup")
    logThread = try ThreadExecutor(name: "apus-backup-log")
    snapshotThread = try ThreadExecutor(name: "apus-backup-db")
    inbox = feed.inbox
    self.feed = feed
    self.target = target
    self.scratchDirectory = scratchDirectory
    self.host = host
    self.memory = memory
    self.origin = origin
    var remembered: [ArchivedPoint] = []
    do { remembered = try memory.load() } catch {
      host.failed(to: "recall the backup's state", error)
    }
    archiver = Archiver(
      settings: settings, remembered: remembered,
      generator: SeededGenerator(seed: .random(in: 0...UInt64.max)))
  }

  /// Whether the last entries are archived, or cannot be, after ``Archiver/Input/stop``. Any thread.
  public nonisolated var isFinished: Bool { finished.load(ordering: .acquiring) }

  public func handle(_ input: Input) {
    // Entries first, because the store applied them before it answered a read or opened a view.
    let (applied, now) = (feed.take(), Instant.now)
    for input in applied { archiver.step(input, now: now) }
    var source: SnapshotSource?
    switch input {
    case .tick: break
    case .step(let input): archiver.step(input, now: now)
    case .pinned(let result):
      do { source = try result.get() } catch { host.failed(to: "read the store", error) }
      archiver.step(.pinned(source?.index), now: now)
    }
    for action in archiver.takeActions(now: now) { perform(action, source) }
    host.publish(archiver.status(now: now))
    finished.store(archiver.isFinished, ordering: .releasing)
  }

  private func perform(_ action: Archiver.Action, _ source: SnapshotSource?) {
    let (target, host, inbox) = (target, host, inbox)
    switch action {
    case .survey(let survey):
      run("list the backup", on: logThread, answer: { .surveyed($0) }) { [self] in
        host.foundTarget(onDataDisk: try target.sharesFileSystem(with: scratchDirectory))
        return try survey.run(on: target)
      }
    case .writeSettings(let file):
      run("record the settings", on: logThread, answer: { .settingsWritten($0 ?? false) }) {
        try self.recordOrigin(of: file.history)
        try file.write(to: target)
        return true
      }
    case .writeSegment(let segment, let sample):
      run("archive entries", on: logThread, answer: { .segmentWritten($0 ?? false) }) {
        try self.recordOrigin(of: segment.name.history)
        try sample?.write(to: target)
        let file = segment.withoutSecrets().encoded()
        try target.store(file, as: segment.name.path)
        host.wrote(bytes: file.count)
        return true
      }
    case .writeSnapshot(let write):
      guard let source else { preconditionFailure("a snapshot without a view") }
      let directory = scratchDirectory
      run(
        Archiver.Upkeep.snapshot.rawValue, on: snapshotThread,
        answer: { .snapshotWritten(isStored: $0) }
      ) {
        let upload = try SnapshotUpload(source, as: write.name, in: directory)
        return try write.run(on: target, now: WallClock.now.archiveTime) {
          try upload.send(to: target)
          host.wrote(bytes: upload.byteCount)
        }
      }
    case .prune(let retention, let settings):
      run(Archiver.Upkeep.prune.rawValue, on: snapshotThread, answer: { .pruned(isComplete: $0) }) {
        try retention.prune(target, under: settings, now: WallClock.now.archiveTime)
      }
    case .merge(let merge):
      run(Archiver.Upkeep.merge.rawValue, on: snapshotThread, answer: { .merged(next: $0) }) {
        try merge.run(on: target)
      }
    case .readBack(let pass):
      run("read the backup back", on: snapshotThread, answer: { .readBack($0) }) {
        try pass.run(on: target)
      }
    case .audit(let audit):
      run("look for lost files", on: snapshotThread, answer: { .audited($0) }) {
        try audit.run(on: target) { WallClock.now.archiveTime }
      }
    case .remember(let points):
      snapshotThread.execute { [memory] in
        do { try memory.save(points) } catch { host.failed(to: "store the backup's state", error) }
      }
    case .askLeader(let leader): host.askLeader(leader) { inbox.send(.step(.leaderReported($0))) }
    case .askPeers: host.askPeers { inbox.send(.step(.peersAnswered($0))) }
    case .probe(let began): host.confirm { if $0 { inbox.send(.step(.probed(began: began))) } }
    case .confirm: host.confirm { inbox.send(.step(.confirmed($0))) }
    case .hash: host.hash { inbox.send(.step(.hashed($0))) }
    case .pin: host.pin()
    case .report(let event): host.report(event)
    }
  }

  private nonisolated func recordOrigin(of history: HistoryID) throws(TargetError) {
    guard historyWithOrigin.withLock({ $0 }) != history else { return }
    try origin.record(for: history.cluster, in: target)
    historyWithOrigin.withLock { $0 = history }
  }

  /// Runs blocking work, and answers with its result, or with nil if it fails.
  private func run<Value>(
    _ operation: String, on thread: any ActorExecutor,
    answer: @escaping @Sendable (Value?) -> Archiver.Input,
    _ work: @escaping @Sendable () throws -> Value
  ) {
    thread.execute { [host, inbox] in
      var result: Value?
      do { result = try work() } catch { host.failed(to: operation, error) }
      inbox.send(.step(answer(result)))
    }
  }
}
