import ApusBase
import ApusConfiguration
import ApusStorage
import Foundation
import RaftActor
import StoreActor
import Testing

@testable import ApusDataDirectory

/// What a start finds out from real files.
final class SurveyTests {
  private let layout = MemberDirectory(
    FileManager.default.temporaryDirectory.path + "/apus-survey-\(UUID())")
  private let options = BackendOptions(mapBytes: 1 << 26, noSync: true)

  init() throws { try DurableDirectory.make(layout.snapshots) }

  deinit { try? Directory.removeAll(layout.path) }

  /// The content of a store or a database. Its records have the revisions from 2 on.
  private struct Content {
    var index: LogIndex = 5
    var records: [Bytes?] = [SurveyTests.record("a", "1"), SurveyTests.record("b", "2")]
    var leaseTTL: Int64? = 60
    var user: Bytes? = [1]
  }

  private static func record(_ key: String, _ value: String, version: Int64 = 1) -> Bytes {
    StoredKeyValue.encode(key: Bytes(key.utf8), version: version, value: Bytes(value.utf8))
  }

  private func makeStore(_ content: Content) throws -> Backend {
    var batch = WriteBatch()
    for case (let position, let record?) in content.records.enumerated() {
      batch.putRecord(Revision(main: Int64(position) + 2), isTombstone: false, record)
    }
    if let ttl = content.leaseTTL {
      batch.put(.lease, UInt64(7).bigEndianBytes, LeaseRecord(id: 7, ttl: ttl).encoded)
    }
    // A name can look like a revision.
    let name = UInt64(2).bigEndianBytes + Bytes("_".utf8) + UInt64(0).bigEndianBytes
    if let user = content.user { batch.put(.authUsers, name, user) }
    let store = try Backend.create(directory: "\(layout.path)/\(UUID())", options: options)
    try store.commit(batch, consistentIndex: content.index, term: 2)
    return store
  }

  private func export(_ content: Content, to path: String, _ overrides: SnapshotOverrides = .init())
    throws
  {
    _ = try SnapshotFile.export(
      from: makeStore(content).makeReadView(), to: path, overrides: overrides)
  }

  // MARK: - The database beside the store

  private func compare(revoked: Set<LeaseID> = [], _ change: (inout Content) -> Void) throws -> (
    result: Survey.Comparison, damage: LaterEntries.Damage
  ) {
    var (content, damage) = (Content(), LaterEntries.Damage())
    change(&content)
    try export(content, to: layout.etcdStore)
    let result = try Survey.Comparison(
      layout.etcdStore, SnapshotFile.inspect(layout.etcdStore), makeStore(Content()), revoked,
      &damage)
    return (result, damage)
  }

  @Test func aDatabaseThatIsNotAheadMayLackWhatCameLater() throws {
    #expect(try compare { _ in }.result == .contains)
    #expect(try compare { $0.records[1] = nil }.result == .agrees)
    #expect(try compare { $0.leaseTTL = nil }.result == .agrees)
    #expect(try compare { $0.user = nil }.result == .agrees)
    #expect(try compare { $0.records[0] = nil }.result == .contradicts)
  }

  @Test func aDatabaseThatIsAheadMustHaveAllThatEtcdHasNotRemoved() throws {
    func ahead(revoked: Set<LeaseID> = [], _ change: (inout Content) -> Void) throws
      -> Survey.Comparison
    {
      try compare(revoked: revoked) {
        $0.index = 6
        change(&$0)
      }.result
    }
    #expect(try ahead { $0.records.append(Self.record("c", "3")) } == .contains)
    #expect(try ahead { $0.records[1] = nil } == .contradicts)
    #expect(try ahead { $0.user = [2] } == .lacks)
    #expect(try ahead { $0.leaseTTL = 59 } == .lacks)
    #expect(try ahead { $0.leaseTTL = nil } == .lacks)
    #expect(try ahead(revoked: [7]) { $0.leaseTTL = nil } == .agrees)
  }

  @Test func onlyAnotherValueLeavesTheStructureIntact() throws {
    let value = try compare { $0.records[0] = Self.record("a", "9") }
    #expect(value.result == .contradicts && value.damage.reach == .contents)
    #expect(value.damage.differingKeys == [Bytes("a".utf8)])
    for record in [Self.record("x", "1"), Self.record("a", "1", version: 2)] {
      let other = try compare { $0.records[0] = record }
      #expect(other.result == .contradicts && other.damage.reach == .structure)
    }
  }

  /// Before 3.6, the tables of etcd's database may be stale.
  @Test func aTakeoverPrefersTheMembersOfTheSnapFile() throws {
    func membership(_ url: String) -> Membership {
      Membership(members: [MemberRecord(id: 1, peerURLs: [url])], removed: [])
    }
    var stale = SnapshotOverrides()
    stale.replaceMembership(membership("http://old:2380"))
    try export(Content(), to: layout.etcdStore, stale)
    let start = SnapshotMetadata(index: 5, term: 2, confState: ConfState(voters: [1]))
    let wal = WALRecovered(
      metadata: WALMetadata(nodeID: 1, clusterID: 9), hardState: HardState(term: 2, commit: 5),
      snapshot: start, entries: [])
    func importedURLs() throws -> [String] {
      let directory = "\(layout.path)/\(UUID())"
      let contents = try EtcdImport.run(layout, wal, into: directory, options: options)
      #expect(contents.consistentIndex == 5)
      let store = try Backend.open(directory: directory, options: options)
      return try StoreLoader.membership(backend: store, position: start).members.flatMap(\.peerURLs)
    }
    #expect(try importedURLs() == ["http://old:2380"])
    try EtcdFiles(layout).write(
      Snapshot(metadata: start, data: membership("http://new:2380").v2StoreJSON()))
    #expect(try importedURLs() == ["http://new:2380"])
  }

  /// etcd gets that note in a snapshot from Apus, and never deletes it.
  @Test func aTakeoverForgetsThatEtcdHasSkippedLogins() throws {
    var note = SnapshotOverrides()
    note.set(.cluster, BackendKey.etcdSkipsLogins, [1])
    note.set(.meta, BackendKey.storageVersion, Bytes("3.6.0".utf8))
    try export(Content(), to: layout.etcdStore, note)
    let wal = WALRecovered(
      metadata: WALMetadata(nodeID: 1, clusterID: 9), hardState: HardState(term: 2, commit: 5),
      snapshot: SnapshotMetadata(index: 5, term: 2, confState: ConfState(voters: [1])), entries: [])
    try EtcdImport.run(layout, wal, into: layout.store, options: options)
    let view = try Backend.open(directory: layout.store, options: options).makeReadView()
    let hasNote = try view.get(.cluster, BackendKey.etcdSkipsLogins) != nil
    #expect(!hasNote)
  }

  // MARK: - Failed looks

  /// A link to itself fails every look, also for root.
  private func makeUnreadable(_ path: String) throws {
    try Directory.removeAll(path)
    try FileManager.default.createSymbolicLink(atPath: path, withDestinationPath: path)
  }

  @Test func aFailedLookAtEtcdsFilesIsNeitherAbsenceNorDamage() throws {
    let files = EtcdFiles(layout)
    try DurableDirectory.make(layout.store)
    for path in [files.record.path, layout.etcdStore] { try WholeFile.write([1], to: path) }
    #expect(try files.recorded.isEmpty && files.fingerprint() == nil)
    #expect(files.findDamage()?.isProven == true)

    for path in [files.record.path, layout.etcdStore] { try makeUnreadable(path) }
    #expect(throws: (any Error).self) { try files.recorded }
    #expect(throws: (any Error).self) { try files.fingerprint() }
    #expect(throws: (any Error).self) { try unlessDamaged(WholeFile.read(self.layout.etcdStore)) }
    #expect(files.findDamage() == nil)
  }

  @Test func aFailedLookAtAReceivedSnapshotIsNoDamage() throws {
    let wal = try WriteAheadLog.create(
      directory: layout.wal, metadata: WALMetadata(nodeID: 1, clusterID: 9))
    wal.append(snapshot: SnapshotMetadata(index: 5, term: 2, confState: ConfState(voters: [1])))
    wal.append(hardState: HardState(term: 2, commit: 5), entries: [])
    try wal.close()
    try DurableDirectory.make(layout.store)
    func damage() throws -> String? {
      var survey = Survey()
      _ = try survey.readBases(layout) { try Backend.open(directory: $0) }
      return survey.receivedDamage
    }
    let received = layout.receivedSnapshot(5)
    try export(Content(), to: received)
    #expect(try damage() == nil)
    try export(Content(index: 4), to: received)
    #expect(try damage() != nil)

    // A socket's file exists, but cannot be opened.
    try FileSystem.remove(received)
    try #require(mknod(received, S_IFSOCK | 0o600, 0) == 0)
    #expect(throws: BackendError.self) { try damage() }
  }

  // MARK: - Received snapshots

  @Test func aReceivedSnapshotStaysUntilTheStoreAndEtcdHavePassedIt() throws {
    let indexes: [LogIndex] = [3, 4, 5, 6]
    for index in indexes { try WholeFile.write([], to: layout.receivedSnapshot(index)) }
    try EtcdFiles(layout).write(Snapshot(metadata: SnapshotMetadata(index: 4, term: 2)))
    func kept(keepsForEtcd: Bool) throws -> [LogIndex] {
      ReceivedStore.removeOvertaken(in: layout.snapshots, stored: 5, keepsForEtcd: keepsForEtcd)
      return try indexes.filter { try FileSystem.exists(layout.receivedSnapshot($0)) }
    }
    #expect(try kept(keepsForEtcd: true) == [4, 6])
    #expect(try kept(keepsForEtcd: false) == [6])
  }
}
