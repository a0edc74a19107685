import ApusBackup
import ApusBase
import ApusSimulation
import ApusStorage
import Glibc
import RaftActor
import StoreActor

/// The files of a continuous backup, as they are listed, verified and restored.
///
/// An input has each file's path on a line, and then its content before compression. The target
/// adds the header and the checksum, which would otherwise stop nearly every changed input.
struct ArchiveTarget: FuzzTarget {
  static let name = "backup"
  static let cost: UInt64 = 50

  private static let separator = Bytes("\n--\n".utf8)
  private static let history = HistoryID(cluster: 2, number: 1, nonce: 3)

  private struct Silence: ReplayObserver {
    func begin(_ stage: String, total: Int) {}
    func advance(_ amount: Int) {}
    func warn(_ problem: String) {}
  }

  /// An empty store at entry 1. The target `snapshot` changes such files.
  private static let snapshot = prepared { () -> Bytes in
    let backend = try Backend.create(
      directory: folder + "/store", options: BackendOptions(mapBytes: 1 << 24, noSync: true))
    try backend.commit(WriteBatch(), consistentIndex: 1, term: 1)
    _ = try SnapshotFile.export(from: try backend.makeReadView(), to: folder + "/good.db")
    try SnapshotFile.appendHash(to: folder + "/good.db")
    return try WholeFile.read(folder + "/good.db")
  }

  /// Entry 2 grants a lease, and each later one puts a key.
  private static func position(_ index: LogIndex) -> LogPosition {
    LogPosition(
      index: index, revision: max(1, Int64(index) - 1), time: Int64(index) * 1000, mark: .unknown)
  }

  static func segment(_ index: LogIndex) -> Segment {
    let last = position(index)
    let entry = Entry(term: 1, index: index, data: RequestTarget.corpus[index == 2 ? 3 : 0])
    let folder = LogFolder(history: history, first: 2, since: 2)
    return Segment(
      name: SegmentName(folder: folder, first: index, last: last, writer: 1),
      previousMark: .unknown, settings: ApplySettings(maxLearners: 1, leaseTTLMin: 2),
      hashes: [KeyValueHash(hash: 1, revision: 9, compactRevision: 5)],
      batches: [AppliedBatch(entries: [entry], time: last.time, revision: last.revision)])
  }

  static var corpus: [Bytes] {
    // The names of format 1 have no timing.
    [true, false].map { hasTiming in
      var files = [
        SnapshotName(history: history, position: position(1), writer: 1).path,
        "\(history.fullName)/settings-0001-none-60000.info",
        "\(history.fullName)/log/0000000000000002-2/clock-1-0-1000.info",
        "0000000000000002/lost-1-\(history)-0000000000000001-1-1000-00000000.info",
      ].map { Bytes($0.utf8) }
      for segment in (2...4).map(Self.segment) {
        let timing = hasTiming ? "-exact-\(segment.name.last.time)-1-0" : ""
        var file = Bytes("\(segment.name.path.prefix { $0 != "." })\(timing).log.zst\n".utf8)
        prepared {
          try ArchiveDecoder(path: segment.name.path).decode(segment.encoded()) { file += $0 }
        }
        files.append(file)
      }
      return Bytes(files.joined(separator: separator))
    }
  }

  init() {
    let results = Self.prepared { try Self.use(Self.corpus[0], at: .end) }
    precondition(results.map(\.entryCount) == [3], "the sample is not replayed: \(results)")
  }

  mutating func read(_ input: Bytes, _ random: inout SeededGenerator) {
    let points: [RestorePoint] = [.end, .revision(2), .time(3000)]
    _ = try? Self.use(input, at: points.randomElement(using: &random) ?? .end)
  }

  private static func use(_ input: Bytes, at point: RestorePoint) throws -> [Verification] {
    let target = makeMemoryTarget()
    for file in input.split(separator: separator).prefix(16) {
      let line = file.prefix { $0 != UInt8(ascii: "\n") }
      let path = String(decoding: line, as: UTF8.self)
      let content = path.hasSuffix(".db.zst") ? snapshot : Bytes(file.dropFirst(line.count + 1))
      try target.store(ArchiveEncoder(path: path).encode(content, isLast: true), as: path)
    }
    let archive = Archive(target, observer: Silence())
    _ = try? archive.history(named: "newest", for: point) { $0.spans(point) }
    return try archive.histories(named: "").map { files in
      try archive.reportLosses(around: [files])
      _ = try target.settingsFiles(of: files.id).map(\.settings.description)
      _ = files.uncertainTimes.map(\.text)
      let directory = folder + "/replay"
      mkdir(directory, 0o700)
      defer { try? Directory.removeAll(directory) }
      let reader = HistoryReader(
        files, in: target, directory: directory, observer: Silence(),
        failed: { preconditionFailure("\($0)") })
      _ = try? reader.restore(to: point)
      _ = try? reader.readChanges(prefix: [], times: 0 ... .max) { changes in
        _ = changes.map { TimeText.precise($0.time) }
      }
      return try reader.verify()
    }
  }
}

/// The envelope of a backup file: encryption, header and compression. A changed file is refused,
/// or else has the content that was written.
struct ArchiveFileTarget: FuzzTarget {
  static let name = "backup-file"
  static let cost: UInt64 = 5

  private static let segment = ArchiveTarget.segment(3)
  private static let path = folder + "/" + segment.name.path
  private static let target = prepared { () -> any BackupTarget in
    let options = TargetOptions(keyFile: folder + "/key", environment: [:])
    try WholeFile.write(Bytes(repeating: UInt8(ascii: "7"), count: 64), to: options.keyFile)
    let target = try openBackupTarget("file://" + folder, options: options)
    try target.store(segment.encoded(), as: segment.name.path)
    return target
  }

  static var corpus: [Bytes] {
    prepared { [try target.contents(of: segment.name.path), try WholeFile.read(path)] }
  }

  mutating func read(_ input: Bytes, _ random: inout SeededGenerator) {
    let (target, name) = (Self.target, Self.segment.name)
    try? WholeFile.write(input, to: Self.path)
    _ = try? Segment(decoding: input, name: name)
    guard let decrypted = try? target.segment(name) else { return }
    precondition(decrypted == Self.segment, "a changed file reads as other data")
  }
}
