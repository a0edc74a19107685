public import ApusBase
public import ApusCompatibility
public import ApusConfiguration
import ApusStorage
import Glibc
public import RaftActor

/// The files with which etcd can start on the directory of a member of Apus.
///
/// Whenever `snap/db` exists, it and the WAL hold every entry that the member has synced. A record
/// beside Apus's store identifies that database, so the next start knows whether etcd has used it.
public struct EtcdFiles: Sendable {
  /// Identifies one state of a database. etcd commits a transaction whenever it opens the file
  /// (`newBackend` and `ForceCommit` in server/storage), and leaves the lineage as it finds it.
  public struct Fingerprint: Codable, Equatable, Sendable {
    let transaction: UInt64
    let bytes: Int
    public private(set) var index: LogIndex = 0
    var lineage: UInt32?

    /// Stands for the export that an append is about to make, of which only the index is known.
    fileprivate init(announcing index: LogIndex, transaction: UInt64 = BoltLayout.transaction) {
      (self.transaction, bytes, self.index) = (transaction, 0, index)
    }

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

  var record: StateFile<[Fingerprint]> { StateFile(layout.store + "/etcd-db.json") }
  var recorded: [Fingerprint] {
    get throws {
      do { return try record.read() ?? [] } catch {
        if error.isFailedLookAtDatabase { throw error } else { return [] }
      }
    }
  }
  /// Where the next database is written. Both programs remove this file when they start.
  public var draft: String { layout.etcdStore + ".tmp.export" }

  /// Whether the WAL must keep the entries that follow `snap/db`.
  public var areMaintained: Bool { get throws { try record.exists } }

  /// Whether the member must keep what etcd needs. In a downgrade it does so without the setting,
  /// and so it does if it cannot find that out.
  public func areNeeded(with target: WayBackTarget) -> Bool {
    target != .off || (try? areMaintained) != false
  }

  /// Whether `snap/db` may hold something that Apus's store and the WAL lack.
  public var hasOtherDatabase: Bool {
    get throws { try FileSystem.exists(layout.etcdStore) && !isRecorded(fingerprint()) }
  }

  /// How long ago `snap/db` was written, if that is known.
  public var age: Duration? {
    (try? FileStatus(layout.etcdStore)).map { max(.zero, WallClock.now - $0.modified) }
  }

  /// Nil if `snap/db` is missing, damaged or unreadable. Only a few of its pages are read.
  ///
  /// - Throws: an error that says nothing about the file, such as a lack of descriptors.
  public func fingerprint() throws -> Fingerprint? {
    do throws(BackendError) { return try Fingerprint(layout.etcdStore) } catch {
      if error.isFailedLookAtDatabase { throw error } else { return nil }
    }
  }

  /// Reads all of `snap/db`, and returns what is wrong with it. A failed read proves no damage.
  public func findDamage() -> (reason: String, isProven: Bool)? {
    do throws(BackendError) { try BoltReader(path: layout.etcdStore).verifyChecksum() } catch {
      if error.isFailedLookAtDatabase || error.failedCall?.isAbsence == true { return nil }
      return (error.description, error.failedCall == nil)
    }
    return nil
  }

  /// Whether a database holds the same entries as an export, as it does after `etcdutl defrag`.
  func isRecorded(_ found: Fingerprint?) throws -> Bool {
    guard let found else { return false }
    return try recorded.contains {
      $0 == found || $0.lineage != nil && $0.lineage == found.lineage && $0.index == found.index
        || $0 == Fingerprint(announcing: found.index, transaction: found.transaction)
    }
  }

  /// Whether `snap/db` is still that export. If so, a record that does not name it is written again.
  public func confirm(_ export: Fingerprint) throws -> Bool {
    guard try fingerprint() == export else { return false }
    if try !recorded.contains(export) { try record.write([export]) }
    return true
  }

  /// Keeps `export` recognisable if the record cannot be written after an append.
  public func announceAppend(to export: Fingerprint, through index: LogIndex) throws {
    try record.write([export, Fingerprint(announcing: index)])
  }

  func recordDatabase() throws { try record.write([try Fingerprint(layout.etcdStore)]) }

  /// Must precede the snapshot's record in the WAL. etcd before 3.7 ignores a record without this
  /// file, and a file without its record (`LoadNewestAvailable` in etcdserver/api/snap).
  public func write(_ snapshot: Snapshot) throws(SystemCallError) {
    try WholeFile.replace(
      layout.snapshots + "/" + RaftSnapshotFile.name(snapshot.metadata),
      with: RaftSnapshotFile(snapshot).encoded())
  }

  /// - Parameter index: of a snapshot that has its file and its record in the WAL.
  public func removeRaftSnapshots(before index: LogIndex) {
    let older = raftSnapshots.filter { $0.index < index }
    for file in older.dropLast(Self.raftSnapshotsKept - 1) { try? FileSystem.remove(file.path) }
  }

  /// Oldest first.
  private var raftSnapshots: [(index: LogIndex, path: String)] {
    ((try? Directory.names(layout.snapshots)) ?? []).sorted().compactMap { name in
      RaftSnapshotFile.index(inName: name).map { ($0, layout.snapshots + "/" + name) }
    }
  }
}
