public import ApusBase
public import ApusConfiguration
public import ApusStorage
import Glibc
public import RaftActor
import StoreActor

/// The files with which etcd can start on the directory of a member of Apus.
///
/// Whenever `snap/db` exists, it and the WAL hold every entry that the member has synced. A record
/// beside Apus's store identifies that database, so the next start knows whether etcd has used it.
public struct EtcdFiles: Sendable {
  /// What has happened to `snap/db` since Apus last ran.
  enum Condition {
    /// There is no such file, or Apus has not kept it up to date.
    case unmaintained
    case untouched
    /// Another program has written to the database that Apus left.
    case continued
    /// Nothing proves where the file comes from.
    case replaced
  }

  /// Identifies one state of a database. etcd commits a transaction whenever it opens the file
  /// (`newBackend` and `ForceCommit` in server/storage), and leaves the lineage as it finds it.
  public struct Fingerprint: Codable, Equatable, Sendable {
    let transaction: UInt64
    let bytes: Int
    var index: LogIndex = 0
    var lineage: UInt32?

    init(_ path: String) throws(BackendError) {
      let reader = try BoltReader(path: path)
      // If an export's newer meta page is damaged, the older one must not pass for a commit of etcd.
      transaction = max(reader.transaction, BoltLayout.transaction)
      bytes = reader.contentBytes
      for (name, bucket) in try reader.buckets(in: reader.root)
      where name == BackendBucket.meta.nameBytes {
        try reader.scan(bucket) { key, value in
          if Bytes(key) == BackendKey.lineage { lineage = CRC32C.extend(0, value) }
          if Bytes(key) == BackendKey.consistentIndex { index = UInt64(bigEndianBytes: value) ?? 0 }
          return true
        }
      }
    }
  }

  /// As in etcd. A copy of a running member may need an older one than the newest.
  private static let raftSnapshotsKept = 5

  private let layout: MemberDirectory

  public init(_ layout: MemberDirectory) { self.layout = layout }

  private var record: StateFile<[Fingerprint]> { StateFile(layout.store + "/etcd-db.json") }
  /// Both programs remove this file when they start.
  private var draft: String { layout.etcdStore + ".tmp.export" }

  /// Whether the WAL must keep the entries that follow `snap/db`.
  public var areMaintained: Bool { record.exists }

  /// Whether the member must keep what etcd needs. In a downgrade it does so without the setting.
  public func areNeeded(with target: WayBackConfiguration.Target) -> Bool {
    target != .off || areMaintained
  }

  /// Whether `snap/db` may hold something that Apus's store and the WAL lack.
  public var hasOtherDatabase: Bool { Path.exists(layout.etcdStore) && condition != .untouched }

  /// If another program has written to the database that Apus left: its last entry, and whether
  /// that program has applied any.
  public var continuation: (index: LogIndex, hasNewEntries: Bool)? {
    guard condition == .continued, let found = try? Fingerprint(layout.etcdStore) else {
      return nil
    }
    return (found.index, !duplicatesExport(found))
  }

  /// How long ago `snap/db` was written, if it exists.
  public var age: Duration? {
    status.map { max(.zero, WallClock.now - .seconds($0.st_mtim.tv_sec)) }
  }

  public var databaseBytes: Int64? { status.map { Int64($0.st_size) } }

  private var status: stat? {
    var status = stat()
    return stat(layout.etcdStore, &status) == 0 ? status : nil
  }

  var condition: Condition {
    guard areMaintained, Path.exists(layout.etcdStore) else { return .unmaintained }
    guard let found = try? Fingerprint(layout.etcdStore), let known = record.read() else {
      return .replaced
    }
    if known.contains(found) { return .untouched }
    // A restore keeps the lineage too, but begins at a low index again.
    let isContinued = known.contains {
      $0.lineage != nil && $0.lineage == found.lineage && $0.index <= found.index
    }
    return isContinued ? .continued : .replaced
  }

  /// Nil if `snap/db` is missing, damaged or unreadable. Only a few of its pages are read.
  ///
  /// - Throws: an error that says nothing about the file, such as a lack of descriptors.
  private func readFingerprint() throws -> Fingerprint? {
    do throws(BackendError) { return try Fingerprint(layout.etcdStore) } catch {
      switch error {
      case .badSnapshot(_, .io(let code)), .ioFailure(_, _, let code):
        if FileFailure(errno: code) == .passing { throw error } else { return nil }
      default: return nil
      }
    }
  }

  /// Whether a database holds the same entries as an export, as it does after `etcdutl defrag`.
  private func duplicatesExport(_ found: Fingerprint?) -> Bool {
    guard let found, let known = record.read() else { return false }
    return known.contains {
      $0 == found || $0.lineage != nil && $0.lineage == found.lineage && $0.index == found.index
    }
  }

  // MARK: - Writing

  /// Whether `snap/db` is still that export. If so, a lost or damaged record is written again.
  public func confirm(_ export: Fingerprint) throws -> Bool {
    guard try readFingerprint() == export else { return false }
    if record.read() == nil { try record.write([export]) }
    return true
  }

  /// Keeps the database from which the store has just been imported.
  func adopt() throws { try record.write([try Fingerprint(layout.etcdStore)]) }

  /// Writes the next database under a temporary name, and returns its size.
  public func writeDraft(of source: SnapshotSource) throws -> Int { try source.export(to: draft) }

  public func removeDraft() { unlink(draft) }

  /// Replaces the database. All entries in the draft must be durable in the WAL.
  ///
  /// - Returns: also the new path of a database that is kept, because it may hold other data.
  public func publishDraft() throws -> (export: Fingerprint, kept: String?) {
    let (found, export) = (try readFingerprint(), try Fingerprint(draft))
    let isRedundant = duplicatesExport(found)
    // A crash may leave either of the two files.
    try record.write((record.read() ?? []).filter { $0 == found } + [export])
    let kept = isRedundant ? nil : try setDatabaseAside()
    try DurableDirectory.rename(draft, to: layout.etcdStore)
    return (export, kept)
  }

  /// Must precede the snapshot's record in the WAL. etcd before 3.7 ignores a record without this
  /// file, and a file without its record (`LoadNewestAvailable` in etcdserver/api/snap).
  public func write(_ snapshot: Snapshot) throws(SystemCallError) {
    try WholeFile.replace(
      layout.snapshots + "/" + RaftSnapshotFile.name(snapshot.metadata),
      with: RaftSnapshotFile(snapshot).encoded())
  }

  // MARK: - Removing

  /// - Parameter index: of a snapshot that has its file and its record in the WAL.
  public func removeRaftSnapshots(before index: LogIndex) {
    let older = raftSnapshots.filter { $0.index < index }
    for file in older.dropLast(Self.raftSnapshotsKept - 1) { unlink(file.path) }
  }

  /// - Parameter index: the last entry in the database, or in the store if there is no database.
  public func removeReceivedStores(through index: LogIndex) {
    ReceivedStore.removeOvertaken(in: layout.snapshots, stored: index, keepsForEtcd: false)
  }

  /// Must be called before the WAL stops continuing the database.
  ///
  /// The `.snap` files stay, because they make etcd refuse to start. Without them, it would replay
  /// the WAL of a restored cluster into an empty database, and serve that.
  ///
  /// - Parameter isRedundant: whether an intact copy holds all that Apus has exported.
  /// - Returns: the new path of a database that is kept, because it may hold other data.
  @discardableResult
  public func discard(isRedundant: Bool) throws -> String? {
    guard areMaintained else { return nil }
    if isRedundant, duplicatesExport(try readFingerprint()) {
      try Directory.removeAll(layout.etcdStore)
    }
    let kept = try setDatabaseAside()
    try DurableDirectory.sync(layout.snapshots)
    try record.remove()
    return kept
  }

  private func setDatabaseAside() throws -> String? {
    Path.exists(layout.etcdStore) ? try KeptFiles.markObsolete(layout.etcdStore) : nil
  }

  /// Oldest first.
  private var raftSnapshots: [(index: LogIndex, path: String)] {
    ((try? Directory.names(layout.snapshots)) ?? []).sorted().compactMap { name in
      RaftSnapshotFile.index(inName: name).map { ($0, layout.snapshots + "/" + name) }
    }
  }
}
