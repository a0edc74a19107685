import ApusBase
import RaftActor
import StoreActor
import Testing

@testable import ApusBackup

@Suite struct ArchiveFormatTests {
  private static let history = HistoryID(cluster: 0xabc, number: 1, nonce: 0x9f86)

  private static func entries(_ indexes: ClosedRange<LogIndex>, salt: UInt8 = 0) -> [Entry] {
    indexes.map { Entry(term: 2, index: $0, data: [UInt8($0), salt]) }
  }

  private static func position(_ index: LogIndex, salt: UInt8 = 0) -> LogPosition {
    LogPosition(
      index: index, revision: Int64(index), time: 1000 * ArchiveTime(index),
      mark: EntryMark.unknown.advanced(over: entries(index...index, salt: salt)[...]))
  }

  private static func name(_ indexes: ClosedRange<LogIndex>, writer: MemberID = 7) -> SegmentName {
    SegmentName(
      folder: LogFolder(history: history, first: 1, since: 1), first: indexes.lowerBound,
      last: position(indexes.upperBound), writer: writer)
  }

  private static func snapshot(_ index: LogIndex) -> SnapshotName {
    SnapshotName(history: history, position: position(index), writer: 7)
  }

  private let segment = Segment(
    name: name(5...9), previousMark: position(4).mark,
    settings: ApplySettings(maxLearners: 1, leaseTTLMin: 2),
    hashes: [KeyValueHash(hash: 0xdead_beef, revision: 6, compactRevision: -1)],
    batches: [
      AppliedBatch(entries: entries(5...7), time: 7000, revision: 7),
      AppliedBatch(entries: entries(8...9), time: 9000, revision: 9),
    ])

  // MARK: - Names

  @Test func namesAreReadBack() {
    for name in [ArchiveName.segment(Self.name(5...9)), .snapshot(Self.snapshot(4))] {
      #expect(ArchiveName(path: name.path) == name)
    }
  }

  @Test func otherSpellingsAreForeign() {
    let path = Self.name(5...9).path
    let others = [
      "", "notes.txt", "copy/" + path, path + ".bak", path + "/", path.uppercased(),
      String(path.dropLast(4)), String(path.dropFirst()),
    ]
    for other in others { #expect(ArchiveName(path: other) == nil, "\(other)") }
  }

  @Test func aSettingsFileWithAFieldOutOfRangeIsForeign() {
    func isOwn(_ fields: String) -> Bool {
      let path = "\(Self.history.fullName)/settings-\(fields).info"
      return SettingsFile(history: Self.history, path: path) != nil
    }
    #expect(isOwn("0001-none-5"))
    let others = [
      "0001-none", "1-none-5", "\(UInt32.max)-none-5", "0001-n e-5", "0001-none-\(Int64.max)",
    ]
    for other in others { #expect(!isOwn(other), "\(other)") }
  }

  @Test func aClockSampleWithAFieldOutOfRangeIsForeign() {
    func isOwn(since: LogIndex = 5, _ name: String) -> Bool {
      let folder = "\(Self.history.logFolder)/\(LogIndex(5).paddedHex)-\(since.hex)"
      return ClockSample(path: "\(folder)/\(name)") != nil
    }
    #expect(isOwn("clock-a-0-7.info") && !isOwn(since: 6, "clock-a-0-7.info"))
    let others = [
      "clock-a-0.info", "clock-a-0-7.info.bak", "watch-a-0-7.info", "clock-a-0-\(Int64.max).info",
    ]
    for other in others { #expect(!isOwn(other), "\(other)") }
  }

  @Test func strayFilesRecordNoLoss() throws {
    let target = CountingTarget()
    let record = LossRecord(state: .lost, point: ArchivedPoint(Self.history, Self.position(4)))
    try record.write(to: target)
    for name in ["notes.txt", "lost-1.info", "lost-\(Int.max)-\(record.point.name).info"] {
      try target.store([], as: "\(Self.history.cluster.paddedHex)/\(name)")
    }
    #expect(try target.lossRecords(of: Self.history.cluster) == [record])
  }

  @Test func aPointHasExactlyOneName() {
    let point = ArchivedPoint(Self.history, Self.position(4))
    #expect(ArchivedPoint(cluster: 0xabc, name: point.name[...]) == point)
    let shorter = point.name.split(separator: "-").dropLast().joined(separator: "-")
    for other in ["", shorter, point.name + "-1", point.name + "-"] {
      #expect(ArchivedPoint(cluster: 0xabc, name: other[...]) == nil, "\(other)")
    }
  }

  // MARK: - Segments

  @Test func aSegmentIsReadBack() throws {
    #expect(try Segment(decoding: segment.encoded(), name: segment.name) == segment)
  }

  @Test func aSegmentOfManyPiecesIsReadBack() throws {
    var (large, random) = (segment, SeededGenerator(seed: 1))
    let data = (0..<40_000).flatMap { _ in random.next().bigEndianBytes }
    for index in 0..<3 { large.batches[0].entries[index].data = data }
    #expect(try Segment(decoding: large.encoded(), name: large.name) == large)
  }

  /// A few bits of a Zstandard header, such as the window size, do not affect the content.
  @Test func aFileMayArriveByteByByte() throws {
    let decoder = ArchiveDecoder(path: "file")
    var content: Bytes = []
    for byte in ArchiveEncoder(path: "file").encode([1, 2, 3], isLast: true) {
      try decoder.decode([byte]) { content += $0 }
    }
    try decoder.finish()
    #expect(content == [1, 2, 3])
  }

  @Test func noFlippedBitChangesTheContent() {
    let file = segment.encoded()
    for bit in 0..<file.count * 8 {
      var damaged = file
      damaged[bit / 8] ^= 1 << (bit % 8)
      let read = try? Segment(decoding: damaged, name: segment.name)
      #expect(read == nil || read == segment, "bit \(bit)")
    }
  }

  @Test func aFileOfAnotherLengthIsRefused() {
    let file = segment.encoded()
    for damaged in (0..<file.count).map({ Bytes(file.prefix($0)) }) + [file + [0]] {
      #expect(throws: ArchiveError.self) { try Segment(decoding: damaged, name: segment.name) }
    }
  }

  @Test func aRenamedFileIsRefused() {
    let error = #expect(throws: ArchiveError.self) {
      try Segment(decoding: segment.encoded(), name: Self.name(5...9, writer: 8))
    }
    #expect(error?.description.hasSuffix("Was the file renamed?") == true)
  }

  @Test func aNewerFormatIsNamed() {
    var file = segment.encoded()
    file[12] = 3
    #expect(throws: ArchiveError.newerFormat(path: segment.name.path, format: 3)) {
      try Segment(decoding: file, name: segment.name)
    }
  }

  @Test(arguments: 4...9 as ClosedRange<LogIndex>)
  func anOverlapIsSkippedOnlyIfItAgrees(index: LogIndex) throws {
    let rest = try segment.batches(after: Self.position(index)).flatMap(\.entries)
    #expect(rest == Self.entries(5...9).filter { $0.index > index })
    #expect(throws: ArchiveError.diverges(path: segment.name.path, index: index)) {
      try segment.batches(after: Self.position(index, salt: 1))
    }
  }

  @Test(
    arguments: [.authenticate, .authUserAdd, .authUserChangePassword]
      as [InternalRequestEnvelope.Kind])
  func aSecretIsRemovedAndTheMarksStillAgree(kind: InternalRequestEnvelope.Kind) throws {
    var (original, request, position) = (segment, ProtobufWriter(), Self.position(7))
    request.field(1, "ann".utf8)
    request.field(kind == .authenticate ? 3 : 2, "hunter2".utf8)
    original.batches[0].entries[2].data = InternalRequestEnvelope.wrap(
      kind, payload: request.bytes, requestID: 1)
    position.mark = original.previousMark.advanced(over: original.batches[0].entries[...])
    let read = try Segment(decoding: original.withoutSecrets().encoded(), name: segment.name)
    let data = String(decoding: read.batches[0].entries[2].data, as: UTF8.self)
    #expect(data.contains("ann") && !data.contains("hunter2"))
    #expect(try read.batches(after: position) == [segment.batches[1]])
  }

  // MARK: - The catalog

  @Test func aSnapshotNeedsNoSegmentThatEndsWithIt() {
    let catalog = Catalog(paths: [Self.name(5...9).path, Self.snapshot(9).path])
    #expect(catalog.histories[0].ranges.map(\.segments.count) == [0])
  }

  @Test func rangesBeginAtSnapshotsAndEndAtGaps() {
    let segments = [1...4, 5...9, 7...12, 5...6, 15...18, 19...22, 30...31].map { Self.name($0) }
    let snapshots = [3, 10, 17].map(Self.snapshot)
    let catalog = Catalog(paths: segments.map(\.path) + snapshots.map(\.path) + ["lost+found/x"])
    let history = catalog.histories[0]
    #expect(catalog.histories.count == 1)
    #expect(history.ranges.map { $0.first.index...$0.last.index } == [3...12, 17...22])
    #expect(history.ranges[0].segments.map(\.first) == [1, 5, 7])
    #expect(history.end.index == 31)
  }
}
