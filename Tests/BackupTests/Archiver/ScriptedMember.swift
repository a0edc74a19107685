import ApusBase
import RaftActor
import StoreActor

@testable import ApusBackup

/// An archiver whose actions are carried out at once, on a clock that the test moves.
final class ScriptedMember {
  static let cluster: ClusterID = 0xabc

  private(set) var archiver: Archiver
  private(set) var events: [Archiver.Event] = []
  private(set) var targetCalls = 0
  private(set) var prunes = 0
  private(set) var now = Instant.zero
  var isTargetAway = false
  private let target: any BackupTarget
  private var applied: LogIndex = 0

  init(_ id: MemberID, leader: MemberID = 1, on target: any BackupTarget, forcedAt: LogIndex = 0) {
    self.target = target
    var settings = Archiver.Settings(
      member: id, cluster: Self.cluster, apply: ApplySettings(maxLearners: 1, leaseTTLMin: 2),
      retention: .seconds(86400), snapshotInterval: .seconds(3600), bufferBytes: 100_000,
      surveyInterval: .seconds(5))
    settings.forcedAt = forcedAt
    archiver = Archiver(settings: settings, generator: SeededGenerator(seed: id))
    step(.leader(leader))
  }

  var status: Archiver.Status { archiver.status(now: now) }

  /// Applies one batch. Entries with another `salt` are those of another cluster.
  func apply(_ indexes: ClosedRange<LogIndex>, salt: UInt8 = 0) {
    let data = Bytes(repeating: salt, count: 1000)
    apply(indexes.map { Entry(term: 2, index: $0, data: data) })
  }

  func apply(_ entries: [Entry]) {
    applied = entries[entries.count - 1].index
    let time = ArchiveTime(now.nanoseconds / 1_000_000)
    step(.applied(AppliedBatch(entries: entries, time: time, revision: Int64(applied)), at: now))
  }

  func wait(milliseconds: Int) {
    for _ in 0..<milliseconds / 100 {
      now = now + .milliseconds(100)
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
    case .survey(let oldest):
      return .surveyed(call { try target.survey(cluster: Self.cluster, from: oldest) })
    case .writeSegment(let segment): return .segmentWritten(store(segment.name.path))
    case .writeSnapshot(let name): return .snapshotWritten(store(name.path))
    case .confirm: return .confirmed(true)
    case .pin: return .pinned(applied)
    case .hash: return .hashed(nil)
    case .prune:
      prunes += 1
      return .pruned(isComplete: true)
    case .report(let event):
      events.append(event)
      return nil
    }
  }

  private func store(_ path: String) -> Bool {
    call { try target.store([], as: path) }.map { true } ?? false
  }

  private func call<Value>(_ body: () throws -> Value) -> Value? {
    targetCalls += 1
    return isTargetAway ? nil : try? body()
  }
}

extension BackupTarget {
  /// The restorable entries of each history.
  func restorableEntries() throws -> [[ClosedRange<LogIndex>]] {
    Catalog(paths: try list(prefix: "").map(\.name)).histories.map { history in
      history.ranges.map { $0.first.index...$0.last.index }
    }
  }
}
