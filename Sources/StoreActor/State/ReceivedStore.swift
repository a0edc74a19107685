import ApusActors
public import ApusBase
import ApusCompatibility
public import ApusStorage
import Glibc
public import RaftActor

/// A snapshot file from the leader, which is to replace this member's store.
///
/// It is validated before it is passed to Raft, because once the WAL records the snapshot, the
/// member cannot return to its old store.
public enum ReceivedStore {
  private static let membersSuffix = ".members"

  /// Checks that the file is intact and matches its Raft message.
  ///
  /// Before etcd 3.6, the message holds the authoritative membership, which is then saved next to
  /// the file. This reads the whole file, so it must not run on the event loop.
  /// - Throws: an error that describes the problem for the server log.
  /// - Returns: the history that the file belongs to.
  @discardableResult
  public static func examine(_ path: String, _ snapshot: Snapshot) throws -> Lineage {
    let (index, term) = (snapshot.metadata.index, snapshot.metadata.term)
    let lineage = Lineage(stored: try check(path, endsAt: index).lineage, index: index, term: term)
    guard let told = try? Membership(decodingV2Store: snapshot.data), told.versions.isLegacy else {
      return lineage
    }
    try WholeFile.replace(path + membersSuffix, with: snapshot.data)
    return lineage
  }

  /// Checks that the file is intact and that its consistent index is `index`.
  @discardableResult
  public static func check(_ path: String, endsAt index: LogIndex) throws -> SnapshotContents {
    let job = LongJob(
      .install, .init("checking a received snapshot"), total: SnapshotFile.bytesToRead(of: path))
    defer { job.end() }
    let contents = try SnapshotFile.inspect(path) { job.advance(by: $0) }
    let held = contents.consistentIndex
    guard held == index else { throw Mismatch(path: path, holds: held, says: index) }
    return contents
  }

  struct Mismatch: Error, CustomStringConvertible {
    let path: String
    let holds: LogIndex
    let says: LogIndex

    var description: String {
      "the received store \(path) ends at entry \(holds), but the snapshot message says \(says)"
    }
  }

  /// The changes to make to the file's tables, atomically with its installation.
  static func overrides(_ path: String) throws(BackendError) -> SnapshotOverrides {
    var overrides = SnapshotOverrides()
    // etcd passes this key on from an earlier snapshot of Apus, and does not keep it up to date.
    if try !SnapshotFile.metadata(of: path).isWrittenByApus {
      overrides.remove(.cluster, BackendKey.etcdSkipsLogins)
    }
    if let saved = try onDisk(WholeFile.readIfPresent(path + membersSuffix)),
      let membership = try? Membership(decodingV2Store: saved)
    {
      overrides.replaceMembership(membership)
    }
    return overrides
  }

  /// Installs the file. BACKEND thread, or before the member has threads.
  public static func install(
    _ path: String, into backend: Backend
  ) throws(BackendError) -> SnapshotContents {
    let job = LongJob(
      .install, .init("installing a snapshot"), total: SnapshotFile.bytesToRead(of: path))
    defer { job.end() }
    return try backend.installSnapshot(path: path, overrides: try overrides(path)) {
      job.advance(by: $0)
    }
  }

  /// - Parameter keepsForEtcd: whether the file stays if it has a ``RaftSnapshotFile``. etcd starts
  ///   from those two until its database has caught up (`RecoverSnapshotBackend` in server/storage).
  public static func remove(_ path: String, keepsForEtcd: Bool = true) {
    if keepsForEtcd, let index = index(inName: Path.name(of: path)) {
      guard let names = try? Directory.names(Path.directory(of: path)),
        !names.contains(where: { RaftSnapshotFile.index(inName: $0) == index })
      else { return }
    }
    do { try UnlinkedFile.remove(path) } catch { if error.errno != ENOENT { return } }
    try? FileSystem.remove(path + membersSuffix)
  }

  /// Removes the received files in `directory` that a store with entry `stored` has overtaken, such
  /// as those that Raft ignored. They may hold values that were compacted since.
  public static func removeOvertaken(
    in directory: String, stored: LogIndex, keepsForEtcd: Bool = true
  ) {
    for name in (try? Directory.names(directory)) ?? [] {
      guard let index = index(inName: name), index <= stored else { continue }
      remove(directory + "/" + name, keepsForEtcd: keepsForEtcd)
    }
  }

  private static func index(inName name: String) -> LogIndex? {
    let suffix = ".snap.db"
    return name.hasSuffix(suffix) ? LogIndex(name.dropLast(suffix.count), radix: 16) : nil
  }
}

extension SnapshotOverrides {
  /// Replaces the stored membership. A stored version is kept if `membership` has none.
  public mutating func replaceMembership(_ membership: Membership) {
    clear(.members)
    clear(.membersRemoved)
    for write in membership.tableWrites {
      if let value = write.value { set(write.bucket, write.key, value) }
    }
  }
}
