import ApusBase
import ApusStorage
import RaftActor
import StoreActor

@testable import ApusBackup

/// A store whose entries, clock and archive files a test decides one by one.
final class ScriptedCluster {
  /// A client's request, encoded as in etcd's rpc.proto.
  struct Request {
    let kind: InternalRequestEnvelope.Kind
    let payload: Bytes
    var user = ""
  }

  let scratch: ScratchFolder
  let target: any BackupTarget
  let store: OfflineStore
  let observer = RecordingObserver()
  private let history: HistoryID
  private let backend: Backend
  private var batches: [AppliedBatch] = []
  /// The last entry that is in a segment or was skipped.
  private var archived: LogIndex = 0
  private var since: LogIndex = 1

  /// The result of `HashKV` at each revision, when that revision was the newest.
  private(set) var hashes: [Int64: KeyValueHash] = [:]
  private(set) var position = LogPosition(index: 0, revision: 1, time: 1_000_000, mark: .unknown)

  init(
    history number: UInt32 = 1, cluster: ClusterID = 0xC1, start: ArchiveTime = 1_000_000,
    scratch: ScratchFolder = ScratchFolder()
  ) throws {
    self.scratch = scratch
    history = HistoryID(cluster: cluster, number: number, nonce: 7)
    position.time = start
    target = try scratch.open()
    try DurableDirectory.make(scratch.path)
    backend = try Backend.create(
      directory: "\(scratch.path)/store-\(number)", options: BackendOptions(noSync: true))
    store = try OfflineStore(backend: backend) { fatalError("\($0)") }
    try apply([.put("first", "\(number)")])
  }

  /// Applies one batch, a minute after the previous one.
  @discardableResult
  func apply(_ requests: [Request]) throws -> LogPosition {
    var entries: [Entry] = []
    for request in requests {
      position.index += 1
      let data = request.payload.withUnsafeBytes {
        InternalRequestEnvelope.wrap(
          field: request.kind.rawValue, payload: $0, requestID: 1 << 48 | position.index,
          username: Bytes(request.user.utf8))
      }
      entries.append(Entry(term: 1, index: position.index, data: data))
      try store.apply(entries[entries.count - 1])
      hashes[store.revision] = try store.hashKV(0)
    }
    position.revision = store.revision
    position.time += 60_000
    position.mark = position.mark.advanced(over: entries[...])
    batches.append(AppliedBatch(entries: entries, time: position.time, revision: store.revision))
    return position
  }

  /// Applies a put for each key, and archives them in one file.
  @discardableResult
  func archivePuts(_ keys: String...) throws -> SegmentName {
    for key in keys { try apply([.put(key, "value")]) }
    return try writeSegment()
  }

  /// Archives the batches that are not archived yet, with the present hash.
  ///
  /// - Parameter first: an earlier batch's first entry, to overlap with the previous files.
  @discardableResult
  func writeSegment(
    from first: LogIndex? = nil, writer: MemberID = 1, change: (inout Segment) -> Void = { _ in }
  ) throws -> SegmentName {
    let first = first ?? archived + 1
    let earlier = batches.flatMap(\.entries).prefix(Int(first - 1))
    let written = batches.filter { $0.entries[0].index >= first }
    var segment = Segment(
      name: SegmentName(
        folder: LogFolder(history: history, first: since, since: since), first: first,
        last: position, writer: writer,
        timing: SegmentTiming(kind: .exact, begin: written[0].time, clock: ClockID(process: 1))),
      previousMark: EntryMark.unknown.advanced(over: earlier),
      settings: ApplySettings(maxLearners: 1, leaseTTLMin: 1), hashes: [try store.hashKV(0)],
      batches: written)
    change(&segment)
    try target.store(segment.encoded(), as: segment.name.path)
    archived = position.index
    return segment.name
  }

  /// Drops the batches that are not archived yet, as a member does whose buffer is full.
  func skipEntries() { (archived, since) = (position.index, position.index + 1) }

  @discardableResult
  func writeSnapshot(named announced: LogPosition? = nil) throws -> SnapshotName {
    let path = scratch.path + "/snapshot.db"
    try store.commit()
    _ = try SnapshotFile.export(from: try backend.makeReadView(), to: path)
    try SnapshotFile.appendHash(to: path)
    let name = SnapshotName(history: history, position: announced ?? position, writer: 1)
    let file = ArchiveEncoder(path: name.path).encode(try WholeFile.read(path), isLast: true)
    try target.store(file, as: name.path)
    return name
  }

  func flipBit(in path: String) throws { try target.flipBit(in: path) }

  /// Merges the first folder, as the writer does once it has begun another.
  func merge() throws {
    let file = SettingsFile(
      history: history, number: 1, settings: HistorySettings(keyID: "none", retention: nil))
    try file.write(to: target)
    _ = try LogMerge(
      settings: file, from: nil, current: LogFolder(history: history, first: .max, since: 1)
    ).run(on: target)
  }

  func archive() -> Archive { Archive(target, observer: observer) }

  func reader() throws -> HistoryReader {
    let directory = "\(scratch.path)/replay-\(UInt64.random(in: 0 ... .max))"
    try DurableDirectory.make(directory)
    let files = try archive().histories(named: history.fullName)[0]
    return HistoryReader(files, in: target, directory: directory, observer: observer) {
      fatalError("\($0)")
    }
  }

  /// The hash of what a restore has written to its backend, which is what a snapshot exports.
  func restoredHash(_ point: RestorePoint) throws -> KeyValueHash {
    let restored = try reader().restore(to: point)
    defer { withExtendedLifetime(restored) {} }
    return try StoreLoader.keyValues(backend: restored.backend) { fatalError("\($0)") }.hashKV(0)
  }

  /// The message of a restore that fails; empty if it succeeds.
  func refusal(_ point: RestorePoint) -> String {
    do { _ = try restoredHash(point) } catch { return "\(error)" }
    return ""
  }
}

final class RecordingObserver: ReplayObserver {
  private(set) var warnings: [String] = []

  func begin(_ stage: String, total: Int) {}
  func advance(_ amount: Int) {}
  func warn(_ problem: String) { warnings.append(problem) }
}

extension ScriptedCluster.Request {
  static func put(_ key: String, _ value: String, lease: Int64 = 0) -> Self {
    Self(.put) {
      $0.field(1, Bytes(key.utf8))
      $0.field(2, Bytes(value.utf8))
      $0.field(3, signed: lease)
    }
  }

  static func delete(prefix: String) -> Self {
    Self(.deleteRange) {
      $0.field(1, Bytes(prefix.utf8))
      $0.field(2, Bytes(prefix.utf8).prefixEnd)
    }
  }

  /// A transaction that runs one of two puts, depending on whether `key` has version 0.
  static func ifAbsent(_ key: String, then success: Self, else failure: Self) -> Self {
    Self(.txn) {
      $0.field(1, Self(.txn) { $0.field(3, Bytes(key.utf8)) }.payload)
      $0.field(2, Self(.txn) { $0.field(2, success.payload) }.payload)
      $0.field(3, Self(.txn) { $0.field(2, failure.payload) }.payload)
    }
  }

  static func compact(_ revision: Int64) -> Self {
    Self(.compaction) { $0.field(1, signed: revision) }
  }

  static func grant(_ lease: Int64, seconds: Int64) -> Self {
    Self(.leaseGrant) {
      $0.field(1, signed: seconds)
      $0.field(2, signed: lease)
    }
  }

  static func revoke(_ lease: Int64) -> Self { Self(.leaseRevoke) { $0.field(1, signed: lease) } }

  static var alarmWithUsersBesideEtcd35: [Self] {
    let root = Bytes("root".utf8)
    return [
      Self(.clusterVersionSet) { $0.field(1, Bytes("3.5.0".utf8)) },
      Self(.authUserAdd) {
        $0.field(1, root)
        $0.field(3, Self(.txn) { $0.field(1, UInt64(1)) }.payload)
      },
      Self(.authUserGrantRole) {
        $0.field(1, root)
        $0.field(2, root)
      },
      Self(.authEnable) { _ in },
      Self(.alarm) {
        $0.field(1, UInt64(1))
        $0.field(3, UInt64(1))
      },
    ]
  }

  func by(_ user: String) -> Self { Self(kind: kind, payload: payload, user: user) }

  private init(_ kind: InternalRequestEnvelope.Kind, _ fill: (inout ProtobufWriter) -> Void) {
    var writer = ProtobufWriter()
    fill(&writer)
    self.init(kind: kind, payload: writer.bytes)
  }
}
