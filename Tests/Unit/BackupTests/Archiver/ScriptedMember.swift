import ApusBase
import RaftActor
import StoreActor

@testable import ApusBackup

/// An archiver whose actions are carried out at once, on a clock that the test moves.
final class ScriptedMember {
  static let cluster: ClusterID = 0xabc

  private(set) var archiver: Archiver
  private(set) var events: [Archiver.Event] = []
  private(set) var prunes = 0
  private(set) var refusedWrites = 0
  private(set) var now = Instant.zero
  private(set) var remembered: [ArchivedPoint] = []
  /// Answers this member's requests for the progress.
  weak var leader: ScriptedMember?
  /// Tells this member which entries it holds.
  weak var peer: ScriptedMember?
  var isTargetAway = false
  /// The target can still be listed and read.
  var isTargetFull = false
  var isCutOff = false
  /// The wall clock at the start.
  var epoch: ArchiveTime = 0
  private let target: any BackupTarget
  private var applied: LogIndex = 0

  init(
    _ id: MemberID, leader: MemberID = 1, on target: any BackupTarget, forcedAt: LogIndex = 0,
    remembered: [ArchivedPoint] = [],
    change: (inout Archiver.Settings) -> Void = { _ in }
  ) {
    self.target = target
    var settings = Archiver.Settings(
      member: id, cluster: Self.cluster, apply: ApplySettings(maxLearners: 1, leaseTTLMin: 2),
      retention: .seconds(86400), snapshotInterval: .seconds(3600), bufferBytes: 100_000,
      surveyInterval: .seconds(5))
    settings.forcedAt = forcedAt
    change(&settings)
    archiver = Archiver(
      settings: settings, remembered: remembered, generator: SeededGenerator(seed: id))
    step(.leader(leader))
  }

  var status: Archiver.Status { archiver.status(now: now) }
  var time: ArchiveTime { epoch + ArchiveTime(now.nanoseconds / 1_000_000) }

  /// Applies one batch. Entries with another `salt` are those of another cluster.
  func apply(_ indexes: ClosedRange<LogIndex>, salt: UInt8 = 0) {
    let data = Bytes(repeating: salt, count: 1000)
    apply(indexes.map { Entry(term: 2, index: $0, data: data) })
  }

  func apply(_ entries: [Entry]) {
    applied = entries[entries.count - 1].index
    step(.applied(AppliedBatch(entries: entries, time: time, revision: Int64(applied)), at: now))
  }

  func wait(milliseconds: Int, tick: Int = 100) {
    for _ in 0..<milliseconds / tick {
      now = now + .milliseconds(tick)
      step(nil)
    }
  }

  func step(_ input: Archiver.Input?) {
    if let input { archiver.step(input, now: now) }
    for action in archiver.takeActions(now: now) {
      if let answer = perform(action) { step(answer) }
    }
  }

  private func perform(_ action: Archiver.Action) -> Archiver.Input? {
    switch action {
    case .survey(let survey): return .surveyed(call { try survey.run(on: target) })
    case .writeSettings(let file): return .settingsWritten(succeeds { try file.write(to: target) })
    case .writeSegment(let segment, let sample):
      return .segmentWritten(
        succeeds {
          try sample?.write(to: target)
          try target.store(segment.encoded(), as: segment.name.path)
        })
    case .writeSnapshot(let write):
      var isStored: Bool?
      _ = succeeds {
        isStored = try write.run(on: target, now: time) { try target.storeEmpty(write.name) }
      }
      return .snapshotWritten(isStored: isStored)
    case .merge(let merge): return .merged(next: call { try merge.run(on: target) })
    case .readBack(let pass): return .readBack(call { try pass.run(on: target) })
    case .probe(let began): return isCutOff ? nil : .probed(began: began)
    case .confirm: return .confirmed(!isCutOff)
    case .pin: return .pinned(applied)
    case .hash: return .hashed(nil)
    case .audit(let audit): return .audited(call { try audit.run(on: target) { time } })
    case .remember(let points):
      remembered = points
      return nil
    case .askLeader:
      return leader?.status.forFollowers.flatMap {
        LeaderProgress(decoding: $0.encoded, cluster: Self.cluster)
      }.map { .leaderReported($0) }
    case .askPeers:
      let answer = peer?.status.held.flatMap {
        HeldEntries(decoding: $0.encoded, cluster: Self.cluster)
      }
      return isCutOff ? nil : .peersAnswered([answer].compactMap(\.self))
    case .prune(let retention, let file):
      prunes += 1
      return .pruned(isComplete: call { try retention.prune(target, under: file, now: time) })
    case .report(let event):
      events.append(event)
      return nil
    }
  }

  private func succeeds(_ body: () throws -> Void) -> Bool {
    if isTargetFull { refusedWrites += 1 }
    return !isTargetFull && call(body) != nil
  }

  private func call<Value>(_ body: () throws -> Value) -> Value? {
    isTargetAway ? nil : try? body()
  }
}

extension BackupTarget {
  func storeEmpty(_ name: SnapshotName) throws {
    try store(ArchiveEncoder(path: name.path).encode([], isLast: true), as: name.path)
  }

  func flipBit(in path: String) throws {
    var file = try contents(of: path)
    file[file.count - 10] ^= 1
    try delete(path)
    try store(file, as: path)
  }

  func paths(endingIn suffix: String = "") throws -> [String] {
    try list(prefix: "").map(\.name).filter { $0.hasSuffix(suffix) }
  }

  /// The restorable entries of each history.
  func restorableEntries() throws -> [[ClosedRange<LogIndex>]] {
    Catalog(paths: try list(prefix: "").map(\.name)).histories.map { history in
      history.ranges.map { $0.first.index...$0.last.index }
    }
  }
}
