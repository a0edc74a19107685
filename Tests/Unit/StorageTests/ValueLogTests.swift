import ApusBase
import ApusTestSupport
import Foundation
import Glibc
import RaftActor
import Testing

@testable import ApusStorage
@testable import StoreActor

/// A store with a real log beside it, and what it should hold.
private final class Fixture {
  let scratch: ScratchDirectory
  var options = BackendOptions(mapBytes: 1 << 30, noSync: true)
  var backend: Backend!
  let log: WriteAheadLog
  var expected: [Int64: Bytes] = [:]
  var generator: SeededGenerator
  var index: LogIndex = 0

  init(seed: UInt64 = 1, longValueBytes: Int = 512) throws {
    scratch = try ScratchDirectory()
    generator = SeededGenerator(seed: seed)
    var small = WriteAheadLog.Options()
    (small.segmentBytes, small.slackBytes, small.zeroedAheadBytes) = (200_000, 1 << 16, 1 << 12)
    log = try WriteAheadLog.create(
      directory: scratch.file("wal"), metadata: WALMetadata(nodeID: 1, clusterID: 1),
      options: small)
    (options.valueFileBytes, options.longValueBytes) = (100_000, longValueBytes)
    try reopen()
  }

  func reopen() throws {
    backend = nil
    backend = try Backend.openOrCreate(directory: scratch.file("store"), options: options)
    log.places = backend.entryPlaces
  }

  /// - Parameter loggedTerm: another than 1 for entries that the store does not get to see.
  func put(_ count: Int, bytes: Int, loggedTerm: Term = 1) throws {
    var buffer = WriteBuffer()
    for _ in 0..<count {
      index += 1
      let record = StoredKeyValue.encode(
        key: Bytes(text: "key"), modRevision: Int64(index), value: randomBytes(bytes, &generator),
        lease: Int64(index % 2))
      log.append(
        hardState: nil, entries: [Entry(term: loggedTerm, index: index, data: [1, 2] + record)])
      buffer.append(Revision(main: Int64(index)), isTombstone: false, record)
      buffer.noteOrigin(Entry(term: 1, index: index, data: [1, 2] + record), ofLast: 1)
      expected[Int64(index)] = record
    }
    try log.flush(sync: false)
    try backend.commit(buffer.batch, consistentIndex: index, term: 1)
  }

  func compact(keeping keeps: (Int64) -> Bool) throws {
    var batch = WriteBatch()
    for revision in expected.keys.sorted() where !keeps(revision) {
      batch.removeRecord(Revision(main: revision))
      expected[revision] = nil
    }
    try backend.commit(batch, consistentIndex: index, term: 1)
    try backend.commit(WriteBatch(), consistentIndex: index, term: 1)
  }

  func reclaim() throws { while try backend.reclaim(maxBytes: .max) == .goesOn {} }

  /// Replaces the store by a snapshot of itself.
  func receiveSnapshot() throws {
    let path = scratch.file("snapshot")
    _ = try SnapshotFile.export(from: backend.makeReadView(), to: path)
    _ = try ReceivedStore.install(path, into: backend)
    ReceivedStore.remove(path)
  }

  func dropLog() throws {
    log.release(through: index + 2)
    _ = try log.purge(keep: 1)
    while try !log.prepareRoom(sliceBytes: 1 << 20) {}
  }

  func files(_ kind: ValueFile.Kind) throws -> [String] {
    try Directory.names(scratch.file("store")).filter { $0.hasSuffix(kind.rawValue) }.sorted()
      .map { scratch.file("store/" + $0) }
  }

  /// Whether any file in the store's directory contains the value of `record`.
  func holds(_ record: Bytes) throws -> Bool {
    let sample = Data(record.dropLast(4).suffix(32))
    return try Directory.names(scratch.file("store")).contains {
      try Data(TestFile.read(scratch.file("store/" + $0))).range(of: sample) != nil
    }
  }

  func isWhole() throws -> Bool { try shows(backend.makeReadView(), expected) }

  func shows(_ view: ReadView, _ records: [Int64: Bytes]) throws -> Bool {
    try contents(view).filter { $0.bucket == .key }.map(\.value)
      == records.sorted { $0.key < $1.key }.map(\.value)
      && records.allSatisfy { try view.record(at: Revision(main: $0)).map(Bytes.init) == $1 }
  }
}

@Suite struct ValueLogTests {
  @Test func valuesStayWhereTheLogWroteThem() throws {
    let store = try Fixture()
    for _ in 0..<12 { try store.put(10, bytes: 7_000) }
    try store.dropLog()
    try store.reclaim()
    #expect(try store.files(.packed).isEmpty)
    #expect(try store.files(.segment).count == 4)
    #expect((840_000..<900_000).contains(store.backend.sizeInUseBytes))
    try store.reopen()
    #expect(try store.isWhole())
  }

  @Test(arguments: [1_200, 30_000]) func valuesStayInAReceivedSnapshot(bytes: Int) throws {
    let store = try Fixture()
    for _ in 0..<60 { try store.put(1, bytes: bytes) }
    try store.receiveSnapshot()
    let size = store.backend.sizeInUseBytes
    try store.reclaim()
    #expect(try store.files(.packed).isEmpty)
    #expect(try store.files(.segment).count == 1)
    try store.reopen()
    #expect(try store.isWhole())
    #expect(store.backend.sizeInUseBytes == size)
    try store.compact { $0 % 10 == 0 }
    try store.reclaim()
    #expect(try store.files(.segment).isEmpty)
    #expect(try store.isWhole())
  }

  @Test func aLargeSnapshotLosesItsEndOnceItHasNoOtherName() throws {
    let store = try Fixture()
    for _ in 0..<60 { try store.put(1, bytes: 30_000) }
    try store.receiveSnapshot()
    try store.reclaim()
    let (path, other) = (try #require(store.files(.segment).first), store.scratch.file("other"))
    let size = ValuePlace.offsetMax + 3_000
    try #require(truncate(path, size) == 0 && link(path, other) == 0)
    try store.reopen()
    #expect(store.backend.values.files.all.values.allSatisfy { !$0.hasUnreachableEnd })
    unlink(other)
    for rest in [size - 2_000, ValuePlace.offsetMax] {
      #expect(try store.backend.reclaim(maxBytes: 2_000) == .goesOn)
      #expect(FileSystem.estimatedBytes(path) == rest)
    }
    #expect(try store.isWhole())
  }

  @Test func aSnapshotIsNotKeptForAFewValues() throws {
    let store = try Fixture()
    try store.put(1, bytes: 2_000)
    try store.put(600, bytes: 400)
    try store.receiveSnapshot()
    try store.reclaim()
    #expect(try store.files(.segment).isEmpty)
    #expect(try store.files(.packed).map(TestFile.byteCount) == [2_000])
    #expect(try store.isWhole())
  }

  @Test func anEntryOfAnotherTermIsNotReferredTo() throws {
    let store = try Fixture()
    try store.put(10, bytes: 7_000, loggedTerm: 2)
    #expect(try store.files(.segment).isEmpty)
    #expect(try store.isWhole())
  }

  @Test func aSegmentIsNotKeptForAFewValues() throws {
    let store = try Fixture()
    try store.put(1, bytes: 20_000)
    try store.put(600, bytes: 400)
    try store.reclaim()
    #expect(try store.files(.segment).count == 1)
    try store.dropLog()
    try store.reclaim()
    #expect(try store.files(.segment).isEmpty)
    #expect(try store.isWhole())
  }

  @Test func aCompactionGivesFilesBackWhenViewsHaveMovedOn() throws {
    let store = try Fixture()
    for _ in 0..<12 { try store.put(10, bytes: 7_000) }
    let (view, before) = (try store.backend.makeReadView(), store.expected)
    let size = store.backend.sizeBytes
    try store.compact { $0 % 10 == 0 }
    try store.reclaim()
    try store.dropLog()
    #expect(store.backend.sizeBytes < size / 2)
    #expect(try store.shows(view, before))
    try view.renew()
    try store.reclaim()
    #expect(try store.files(.segment).isEmpty)
    #expect(try store.files(.packed).map(TestFile.byteCount) == [84_000])
    #expect(try store.shows(view, store.expected))
  }

  @Test func aDefragmentationLeavesNoRemovedValue() throws {
    let store = try Fixture()
    try store.put(10, bytes: 1_000)
    try store.compact { $0 != 5 }
    try store.reclaim()
    #expect(try store.files(.packed).map(TestFile.byteCount) == [10_000])
    try store.backend.defragment()
    try store.reclaim()
    #expect(try store.files(.packed).map(TestFile.byteCount) == [9_000])
  }

  @Test func filesWithOverlappingRevisionsAreEmptiedInOnePass() throws {
    let store = try Fixture()
    // The long values stay in WAL segments, and the others between them go to one packed file.
    for _ in 0..<20 {
      try store.put(1, bytes: 30_000)
      try store.put(1, bytes: 1_000)
    }
    try store.compact { $0 != 10 }
    try #require(try store.files(.segment).count > 2 && store.files(.packed).count == 1)
    try store.backend.beginDefragment()
    while try !store.backend.continueDefragment(maxBytes: 50_000) { #expect(try store.isWhole()) }
    try store.backend.finishDefragment()
    let values = store.expected.sorted { $0.key < $1.key }.map { $1[StoredKeyValue($1).value] }
    let written = Bytes(joining: try store.files(.packed).map { try TestFile.read($0) })
    let isOneCopyInOrder = written == Bytes(joining: values.map { Bytes($0) })
    #expect(isOneCopyInOrder)
  }

  @Test func storedChecksumsCombineIntoThatOfTheRecords() throws {
    let store = try Fixture()
    for bytes in [0, 511, 512, 513, 16_383, 16_384, 65_536, 70_001] {
      try store.put(2, bytes: bytes)
    }
    var (crc, longest) = (UInt32(7), 0)
    try store.backend.makeReadView().scanRecords(from: Revision(main: 0), reading: .stored) {
      _, _, stored in
      (crc, longest) = (StoredRecord(stored).extend(crc), max(longest, stored.count))
      return true
    }
    let records = store.expected.sorted { $0.key < $1.key }.map(\.value)
    #expect(crc == CRC32C.extend(7, Bytes(joining: records)) && longest < 600)
  }

  enum Interlude: CaseIterable {
    case none, restart, snapshot
  }

  /// Short values lie in the tree, medium ones in packed files, long ones in WAL segments. A linked
  /// segment holds all three.
  @Test(arguments: [100, 2_000, 20_000], Interlude.allCases)
  func aDefragmentationErasesCompactedValues(bytes: Int, interlude: Interlude) throws {
    let store = try Fixture()
    try store.put(3, bytes: 20_000)
    try store.put(1, bytes: bytes)
    try store.put(3, bytes: 2_000)
    let secret = try #require(store.expected[4])
    if interlude == .snapshot { try store.receiveSnapshot() }
    try store.compact { $0 != 4 }
    if interlude == .restart { try store.reopen() }
    try #require(try store.holds(secret))
    do {
      let view = try store.backend.makeReadView()
      try store.backend.defragment()
      #expect(try !store.holds(secret))
      #expect(try store.shows(view, store.expected))
    }
    // The WAL's tail still has the value, so the store must not link it again. It links the next.
    if interlude == .restart { try store.reopen() }
    while try !store.log.prepareRoom(sliceBytes: 1 << 20) {}
    try store.put(1, bytes: 20_000)
    #expect(store.log.segmentCount == 1)
    #expect(try store.files(.segment).isEmpty)
    for _ in 0..<9 { try store.put(1, bytes: 20_000) }
    #expect(try store.files(.segment).count == 1)
    #expect(try !store.holds(secret))
    #expect(try store.isWhole())
  }

  @Test func nothingIsLinkedIfSharingIsOff() throws {
    let store = try Fixture()
    store.options.sharesFiles = false
    try store.reopen()
    try store.put(10, bytes: 7_000)
    #expect(try store.files(.segment).isEmpty)
    try store.receiveSnapshot()
    #expect(try store.files(.segment).isEmpty)
    #expect(try store.isWhole())
  }

  @Test func aFailedCommitLeavesNoFile() throws {
    let store = try Fixture()
    var batch = WriteBatch()
    for main in Int64(2)..<30 {
      let record = StoredKeyValue.encode(key: [1], value: Bytes(repeating: 1, count: 10_000))
      batch.putRecord(Revision(main: main), isTombstone: false, record)
    }
    batch.put(.lease, [], [1])
    #expect(throws: BackendError.badKey(bucket: .lease, byteCount: 0)) {
      try store.backend.commit(batch, consistentIndex: 1, term: 1)
    }
    #expect(try store.files(.packed).isEmpty)
  }

  @Test func freePagesOfFormatOneCountAsRoom() throws {
    let store = try Fixture(longValueBytes: .max)
    try store.put(100, bytes: 7_000)
    try store.compact { $0 % 10 == 0 }
    store.options.longValueBytes = 512
    try store.reopen()
    let before = try BufferedRecordStore(backend: store.backend).sizes.taken
    try store.put(80, bytes: 7_000)
    #expect(try BufferedRecordStore(backend: store.backend).sizes.taken == before)
    #expect(try store.isWhole())
  }

  @Test func damageIsNamed() throws {
    let store = try Fixture()
    try store.put(10, bytes: 1_000)
    store.backend = nil
    let path = try store.files(.packed)[0]
    var bytes = try TestFile.read(path)
    bytes[1_500] ^= 1
    try TestFile.write(bytes, path)
    try store.reopen()
    #expect(
      throws: BackendError.corrupted(
        file: path, detail: "wrong checksum of the value at offset 1000")
    ) { try store.isWhole() }
    truncate(path, 5_000)
    #expect(throws: BackendError.cutShort(file: path, byteCount: 5_000, expected: 10_000)) {
      try store.reopen()
    }
    unlink(path)
    #expect(throws: BackendError.missing(file: store.scratch.file("store/values-00000001.*"))) {
      try store.reopen()
      try store.backend.makeReadView().scanRecords(from: Revision(main: 0), reading: .edges) {
        _, _, _ in true
      }
    }
  }

  @Test func aCopyMayLackItsNewestValuesAlone() throws {
    let store = try Fixture()
    for _ in 0..<25 { try store.put(1, bytes: 10_000) }
    let files = try store.files(.packed)
    store.options.isCopy = true
    unlink(files[2])
    truncate(files[1], 35_000)
    try store.reopen()
    #expect(try store.backend.firstUncopiedRevision() == 14)
    #expect(try store.backend.removeRecords(from: 14) == 12)
    store.expected = store.expected.filter { $0.key < 14 }
    #expect(try store.isWhole())
    unlink(files[0])
    try store.reopen()
    #expect(throws: BackendError.self) { try store.backend.firstUncopiedRevision() }
  }

  /// Only the odd revisions have a lease, which the store does not know any more.
  @Test(arguments: [2, 3] as [Int64]) func aKeyThatIsTakenBackGetsItsLeaseAgain(revision: Int64)
    throws
  {
    let store = try Fixture()
    try store.put(4, bytes: 10)
    _ = try store.backend.removeRecords(from: revision)
    let leases = try contents(store.backend).filter { $0.bucket == .lease }.map(\.value)
    #expect(leases == (revision == 2 ? [LeaseRecord(id: 1, ttl: 1).encoded] : []))
  }

  @Test(arguments: [true, false]) func damageIsNotTakenForAnOlderCopy(isOld: Bool) throws {
    let store = try Fixture()
    try store.put(1, bytes: 1_000)
    if isOld { store.index += 10_000 }
    try store.put(1, bytes: 1)
    store.backend = nil
    try TestFile.write(Bytes(repeating: 1, count: isOld ? 10 : 1_000), store.files(.packed)[0])
    store.options.isCopy = true
    try store.reopen()
    #expect(throws: BackendError.self) { try store.backend.firstUncopiedRevision() }
  }

  @Test func aValueIsNotTakenForOneThatBeginsAlike() {
    let value = Bytes(repeating: 7, count: 600)
    var buffer = WriteBuffer()
    buffer.append(
      Revision(main: 2), isTombstone: false, StoredKeyValue.encode(key: [1], value: value + [1]))
    buffer.noteOrigin(
      Entry(term: 1, index: 1, data: StoredKeyValue.encode(key: [1], value: value + [2])), ofLast: 1
    )
    #expect(buffer.batch.origins.isEmpty)
  }

  @Test(arguments: 1...6) func anyOrderOfStepsKeepsEveryValue(seed: Int) throws {
    let store = try Fixture(seed: UInt64(seed))
    var random = SeededGenerator(seed: UInt64(seed))
    var isDefragmenting = false
    var view: ReadView? = try store.backend.makeReadView()
    for _ in 0..<120 {
      let before = store.expected
      switch random.next() % 16 {
      case 0...4: try store.put(Int(random.next() % 12), bytes: Int(random.next() % 9_000))
      case 5, 6: try store.compact { _ in random.next() % 3 == 0 }
      case 7...9: _ = try store.backend.reclaim(maxBytes: .max)
      case 10: try store.dropLog()
      case 11:
        try store.receiveSnapshot()
        isDefragmenting = false
      case 12:
        view = nil
        try store.reopen()
        view = try store.backend.makeReadView()
        isDefragmenting = false
      default:
        if !isDefragmenting { try store.backend.beginDefragment() }
        isDefragmenting = try !store.backend.continueDefragment(maxBytes: 1_000)
        if !isDefragmenting { try store.backend.finishDefragment() }
      }
      try #require(try store.shows(view!, before))
      try view?.renew()
      try #require(try store.shows(view!, store.expected))
    }
    view = nil
    try store.compact { _ in false }
    try store.reclaim()
    #expect(try store.files(.packed) + store.files(.segment) == [])
  }
}
