import ApusBase
import ApusTestSupport
import Foundation
import Glibc
import Testing

@testable import ApusStorage

/// A closed store of 200 keys on several leaves. Every tenth value lies in a value file.
private struct Fixture {
  let scratch: ScratchDirectory
  let written: [TestEntry]

  var directory: String { scratch.file("store") }
  var tree: String { directory + "/store.lmdb" }
  var values: String { directory + "/values-00000001.packed" }

  static func value(_ main: Int64) -> Bytes {
    Bytes(text: "value \(main).") + Bytes(repeating: 1, count: main % 10 == 0 ? 600 : 50)
  }

  init(format: StoreFormat = .current) throws {
    scratch = try ScratchDirectory()
    var options = BackendOptions(mapBytes: 1 << 26, noSync: true)
    options.format = format
    let backend = try Backend.create(directory: scratch.file("store"), options: options)
    var batch = WriteBatch()
    for main in Int64(2)...201 {
      let record = StoredKeyValue.encode(
        key: Bytes(text: "key \(main)."), createRevision: main, modRevision: main, version: 1,
        value: Self.value(main))
      batch.putRecord(Revision(main: main), isTombstone: false, record)
    }
    for table in BackendBucket.allCases where table != .key {
      batch.put(table, Bytes(text: "name in \(table)."), Bytes(text: "content in \(table)."))
    }
    try backend.commit(batch, consistentIndex: 7, term: 2)
    written = try contents(backend)
  }

  func open(isReadOnly: Bool = false) throws -> Backend {
    var options = BackendOptions(mapBytes: 1 << 26, noSync: true)
    options.isReadOnly = isReadOnly
    return try Backend.open(directory: directory, options: options)
  }

  func offset(of text: String, in path: String) throws -> Int {
    try #require(Data(TestFile.read(path)).range(of: Data(text.utf8))).lowerBound
  }

  /// In place, so that an open store sees it.
  func write(_ bytes: Bytes, at offset: Int, in path: String) throws {
    try File(path, O_RDWR).write(bytes, at: offset)
  }

  func flip(_ offset: Int, in path: String, mask: UInt8 = 1) throws {
    try write([TestFile.read(path)[offset] ^ mask], at: offset, in: path)
  }

  func flip(_ text: String, in path: String) throws {
    try flip(offset(of: text, in: path), in: path)
  }

  func salvage(export: String? = nil) throws -> (entries: [TestEntry], losses: [StoreLoss]) {
    var losses: [StoreLoss] = []
    let saved = try Backend.salvage(
      ReadableRecords(directory: directory), into: scratch.file("saved"), export: export
    ) { losses.append($0) }
    return (try contents(saved), losses)
  }
}

private func isDamage(_ body: () throws -> Any?) -> Bool {
  do { _ = try body() } catch { return (error as? BackendError)?.isDamage ?? false }
  return false
}

struct IntegrityTests {
  @Test func theValuesAreInBothPlacesBeforeTheTreeIsSetAside() throws {
    let store = try Fixture()
    let target = store.scratch.file("aside")
    // A directory of its name stops the move of the tree.
    try DurableDirectory.make(target + "/store.lmdb")
    #expect(throws: SystemCallError.self) {
      try Backend.setAside(directory: store.directory, into: target)
    }
    #expect(try TestFile.read(target + "/values-00000001.packed") == TestFile.read(store.values))
    #expect(try contents(store.open()) == store.written)
  }

  @Test(arguments: BackendBucket.allCases) func everyTableHasChecksums(table: BackendBucket) throws
  {
    for text in table == .key
      ? ["key 5.", "value 5."] : ["name in \(table).", "content in \(table)."]
    {
      let store = try Fixture()
      try store.flip(text, in: store.tree)
      #expect(isDamage { try contents(store.open()) }, "\(text)")
    }
  }

  @Test(arguments: [5, 10] as [Int64]) func everyReadIsVerified(main: Int64) throws {
    let store = try Fixture()
    let backend = try store.open()
    let view = try backend.makeReadView()
    for _ in 0..<2 { #expect(try view.record(at: Revision(main: main)) != nil) }
    try store.flip("value \(main).", in: main == 5 ? store.tree : store.values)
    #expect(isDamage { try view.record(at: Revision(main: main)) })
    #expect(backend.damagedValues.summary?.count == 1 && backend.environment.damage == nil)
    #expect(try view.fields(at: Revision(main: main)) != nil)
  }

  @Test(arguments: [5, 10] as [Int64]) func aValueIsMendedOnlyByItsOriginal(main: Int64) throws {
    let store = try Fixture()
    let revision = Revision(main: main)
    do {
      let backend = try store.open()
      let copies = try backend.copies(of: [revision], bytesMax: .max)
      try store.flip("value \(main).", in: main == 5 ? store.tree : store.values)
      #expect(try backend.copies(of: [revision], bytesMax: .max).isEmpty)
      let other = RecordCopy(revision: revision, record: Bytes(copies[0].record.dropLast()) + [2])
      #expect(try backend.mend(with: [other]).isEmpty)
      // The defragmentation has copied the damage already.
      try backend.beginDefragment()
      _ = try backend.continueDefragment(maxBytes: 4096)
      #expect(try backend.mend(with: copies) == [revision])
      while try !backend.continueDefragment(maxBytes: 1 << 20) {}
      try backend.finishDefragment()
    }
    #expect(try contents(store.open()) == store.written)
  }

  @Test func mendingBringsNoCompactedRecordBack() throws {
    let store = try Fixture()
    let (backend, revision) = (try store.open(), Revision(main: 5))
    let copies = try backend.copies(of: [revision], bytesMax: .max)
    var batch = WriteBatch()
    batch.removeRecord(revision)
    try backend.commit(batch, consistentIndex: 8, term: 2)
    _ = try backend.mend(with: copies)
    #expect(try backend.makeReadView().record(at: revision) == nil)
  }

  /// Revision 10 has a header of 22 bytes, which says where its value lies.
  @Test(arguments: [(5, -2), (5, 0), (10, -24), (10, -20), (10, -16), (10, -8), (10, 0)])
  func aRecordWithDamagedFieldsIsMended(main: Int, distanceFromKey: Int) throws {
    let store = try Fixture()
    let revisions = [Revision(main: Int64(main))]
    let copies = try store.open().copies(of: revisions, bytesMax: .max)
    try store.flip(
      store.offset(of: "key \(main).", in: store.tree) + distanceFromKey, in: store.tree)
    do {
      let damaged = try DamagedStore(directory: store.directory)
      #expect(try damaged.damagedRevisions() == revisions)
      #expect(try damaged.mend(with: copies) == revisions)
    }
    #expect(try contents(store.open()) == store.written)
  }

  @Test func aScrubNotesEveryDamagedValueAndStopsAtOtherDamage() throws {
    let store = try Fixture()
    let backend = try store.open()
    try backend.scrubRecords { _ in }
    #expect(backend.damagedValues.summary == nil)
    try store.flip("value 5.", in: store.tree)
    try store.flip("value 200.", in: store.values)
    try backend.scrubRecords { _ in }
    #expect(backend.damagedValues.summary?.count == 2)
    try store.flip("content in \(BackendBucket.lease).", in: store.tree)
    #expect(isDamage { try backend.scrubRecords { _ in } })
  }

  @Test func aScrubOfThePagesIgnoresCommitsAndYieldsToGrowth() throws {
    let store = try Fixture()
    let backend = try store.open()
    var index: UInt64 = 7
    func overwrite(_: Int, _: Bool) {
      var batch = WriteBatch()
      index += 1
      batch.removeRecord(Revision(main: Int64(index)))
      batch.put(.lease, Bytes(text: "lease \(index)"), Bytes(repeating: 1, count: 9000))
      #expect(throws: Never.self) { try backend.commit(batch, consistentIndex: index, term: 2) }
    }
    #expect(try !backend.scrubPages(growthMax: 0, progress: overwrite))
    #expect(try backend.scrubPages(growthMax: .max, progress: overwrite))
    let page = try store.offset(of: "key 190.", in: store.tree) / 4096 * 4096
    try store.flip(page, in: store.tree)
    #expect(isDamage { try backend.scrubPages(growthMax: .max) { _, _ in } })
  }

  @Test func aValueFileThatShrinksIsNoBusError() throws {
    let store = try Fixture()
    let view = try store.open().makeReadView()
    truncate(store.values, 0)
    #expect(isDamage { try view.record(at: Revision(main: 10)) })
    #expect(try view.record(at: Revision(main: 11)) != nil)
  }

  @Test func aTreeThatShrinksIsNoBusError() throws {
    let store = try Fixture()
    let backend = try store.open()
    let view = try backend.makeReadView()
    truncate(store.tree, 8_192)
    #expect(isDamage { try view.record(at: Revision(main: 11)) })
    #expect(backend.environment.damage != nil)
  }

  @Test func aCursorReportsAPageThatItCannotRead() throws {
    let store = try Fixture()
    let view = try store.open().makeReadView()
    truncate(store.tree, 8_192)
    let error = #expect(throws: BackendError.self) { try view.record(at: Revision(main: 11)) }
    #expect(error?.description.contains("cannot be read") == true)
  }

  @Test func aSummaryOfOtherTablesIsRefused() {
    let fields = Bytes(StoreSummary().encoded.dropLast(4))
    for var bytes in [Bytes(fields.dropLast(16)), fields + Bytes(repeating: 0, count: 16)] {
      bytes.appendLittleEndian(CRC32C.extend(0, bytes))
      #expect(throws: BackendError.self) {
        try bytes.withUnsafeBytes { try StoreSummary(decoding: $0, file: "") }
      }
    }
  }

  @Test func aRecordThatIsTooShortNamesNoPlaceForAValue() {
    let record = StoredKeyValue.encode(key: [1], modRevision: 5, value: [2])
    let encoded = record.withUnsafeBytes { record in
      Bytes([0, 0, 0]).withUnsafeBytes { SeparatedRecord.encode(record, placedLike: $0) }
    }
    #expect(encoded == nil)
  }

  @Test func aPageThatFailsAnAssertionOfLMDBIsAnError() throws {
    let store = try Fixture()
    let view = try store.open().makeReadView()
    let page = try store.offset(of: "key 100.", in: store.tree) / 4_096 * 4_096
    try store.write([0, 0], at: page + 10, in: store.tree)
    #expect(isDamage { try contents(view) })
  }

  /// No change to a meta page or to the directory of tables may turn verification off, or lose a record.
  @Test func damageToTheStructureIsNoticedOrHarmless() throws {
    let store = try Fixture()
    let good = try TestFile.read(store.tree)
    let summary = try #require(Data(good).range(of: Data("summary".utf8), options: .backwards))
    let leaf = try store.offset(of: "key 100.", in: store.tree) / 4_096 * 4_096
    let newestMeta = good[144] > good[4_096 + 144] ? 0 : 4_096
    let places = [
      summary.lowerBound - 8..<summary.upperBound + 8, leaf..<leaf + 24,
      // But for its transaction, a change of which may select the commit before.
      newestMeta + 40..<newestMeta + 144,
    ]
    for offset in places.joined() {
      try store.flip(offset, in: store.tree, mask: offset % 2 == 0 ? 2 : 0x40)
      if let backend = try? store.open(isReadOnly: true), let found = try? contents(backend) {
        #expect(backend.format == .withChecksums && found == store.written, "offset \(offset)")
      }
      try store.write([good[offset]], at: offset, in: store.tree)
    }
  }

  /// The disk has dropped a write, so a page that is valid in itself holds older records.
  @Test func aStalePageIsNoticed() throws {
    let store = try Fixture()
    let old = try TestFile.read(store.tree)
    let oldPage = try store.offset(of: "content in lease.", in: store.tree) / 4_096 * 4_096
    var batch = WriteBatch()
    batch.put(.lease, Bytes(text: "name in lease."), Bytes(text: "CONTENT IN LEASE."))
    try store.open().commit(batch, consistentIndex: 8, term: 2)
    let page = try store.offset(of: "CONTENT IN LEASE.", in: store.tree) / 4_096 * 4_096
    try store.write(Bytes(old[oldPage + 8..<oldPage + 4_096]), at: page + 8, in: store.tree)
    #expect(isDamage { try store.open() })
  }

  @Test func aRecordThatVanishesIsNotLeftOutOfACopy() throws {
    let store = try Fixture()
    let backend = try store.open()
    let lower = try store.offset(of: "key 100.", in: store.tree) / 4_096 * 4_096 + 12
    try store.write([TestFile.read(store.tree)[lower] - 2], at: lower, in: store.tree)
    let snapshot = store.scratch.file("snapshot")
    #expect(isDamage { try SnapshotFile.export(from: backend.makeReadView(), to: snapshot) })
    #expect(isDamage { try backend.defragment() })
  }

  @Test func aDamagedValueSurvivesDefragmentationAndCanBeRemoved() throws {
    let store = try Fixture()
    try store.flip("value 5.", in: store.tree)
    try store.flip("value 200.", in: store.values)
    let (damaged, dead): ([Int64], [Int64]) = ([5, 200], [10, 20, 30])
    do {
      let backend = try store.open()
      func remove(_ revisions: [Int64]) throws {
        var batch = WriteBatch()
        for main in revisions { batch.removeRecord(Revision(main: main)) }
        try backend.commit(batch, consistentIndex: 7, term: 2)
      }
      try remove(dead)
      try backend.defragment()
      #expect(try !FileSystem.exists(store.values), "the values have not moved")
      for main in damaged {
        #expect(isDamage { try backend.makeReadView().record(at: Revision(main: main)) })
      }
      try remove(damaged)
    }
    #expect(try contents(store.open()).count == store.written.count - damaged.count - dead.count)
  }

  // MARK: - Older formats

  @Test func anOlderStoreIsUpgradedAndAnInterruptedUpgradeLeavesIt() throws {
    let store = try Fixture(format: .withoutChecksums)
    try TestFile.write(Bytes(TestFile.read(store.tree).prefix(10_000)), store.tree + ".tmp")
    do {
      let backend = try store.open()
      #expect(try backend.format == .withoutChecksums && contents(backend) == store.written)
      try backend.upgradeFormat()
    }
    do {
      let backend = try store.open()
      #expect(try backend.format == .withChecksums && contents(backend) == store.written)
    }
    try store.flip("value 5.", in: store.tree)
    #expect(isDamage { try contents(store.open()) })
  }

  @Test func aReadOnlyOpenChangesNothing() throws {
    let store = try Fixture()
    for name in ["store.lock", "store.lmdb-lock"] { unlink(store.directory + "/" + name) }
    let before = try Directory.names(store.directory).sorted()
    #expect(try contents(store.open(isReadOnly: true)) == store.written)
    #expect(try Directory.names(store.directory).sorted() == before)
  }

  // MARK: - Salvage

  @Test func aLostValueIsSalvagedAsADeletion() throws {
    let store = try Fixture()
    try store.flip("value 5.", in: store.tree)
    try store.flip("value 10.", in: store.values)
    let (entries, losses) = try store.salvage()
    let keys = losses.map { loss -> Bytes? in
      if case .value(let key, _, _) = loss { key } else { nil }
    }
    #expect(keys == [Bytes(text: "key 5."), Bytes(text: "key 10.")])
    #expect(
      entries.filter { !store.written.contains($0) }.map(\.key)
        == [5, 10].map { RevisionKey.bytes(Revision(main: $0), isTombstone: true) })
    #expect(entries.count == store.written.count)
  }

  @Test(arguments: ["key 5.", "another key"])
  func anExportReplacesALostValueOnlyWithThatOfItsKey(exportedKey: String) throws {
    let store = try Fixture()
    let export = store.scratch.file("export")
    let record = StoredKeyValue.encode(key: Bytes(text: exportedKey), modRevision: 5, value: [1])
    var batch = WriteBatch()
    batch.putRecord(Revision(main: 5), isTombstone: false, record)
    let source = try Backend.create(
      directory: store.scratch.file("source"), options: BackendOptions(noSync: true))
    try source.commit(batch, consistentIndex: 7, term: 2)
    _ = try SnapshotFile.export(from: source.makeReadView(), to: export)
    try store.flip("value 5.", in: store.tree)
    let (entries, losses) = try store.salvage(export: export)
    let fits = exportedKey == "key 5."
    #expect(entries.contains { $0.value == record } == fits && losses.isEmpty == fits)
  }

  @Test func leavesBelowADamagedBranchAreSalvaged() throws {
    let store = try Fixture()
    let file = try TestFile.read(store.tree)
    let branch = try #require(
      stride(from: 0, to: file.count, by: 4_096).first { file[$0 + 10] == 1 })
    try store.write(Bytes(repeating: 0, count: 4_096), at: branch, in: store.tree)
    #expect(isDamage { try store.open() })
    let (entries, losses) = try store.salvage()
    #expect(entries == store.written && losses.count == 1)
  }
}
