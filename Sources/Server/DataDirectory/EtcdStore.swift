import ApusBase
import ApusConfiguration
import ApusStorage
import Glibc
import RaftActor
import StoreActor

/// The bbolt file that etcd or a restore has left in a data directory.
struct EtcdStore {
  private let layout: MemberDirectory

  init(_ layout: MemberDirectory) { self.layout = layout }

  private var file: String { layout.etcdStore }

  // MARK: - Facts

  /// - Throws: if etcd is running on the file, or if the system refuses to read it.
  func facts(comparingWith backend: Backend?) throws -> DirectoryFacts.Etcd {
    let lock = try EtcdStoreLock(file, isExclusive: false, wal: nil, timeout: nil)
    defer { withExtendedLifetime(lock) {} }
    let contents: SnapshotContents
    do throws(BackendError) { contents = try SnapshotFile.inspect(file) } catch {
      guard case .badSnapshot(_, let problem) = error else { throw error }
      if case .io = problem { throw error }
      return DirectoryFacts.Etcd(index: nil)
    }
    let founding = SnapshotMetadata(index: contents.consistentIndex, term: Term.founding)
    var facts = DirectoryFacts.Etcd(
      index: contents.consistentIndex, hasKeys: contents.recordCount > 0,
      hasFoundingSnapshot: Path.exists(layout.snapshots + "/" + RaftSnapshotFile.name(founding)))
    guard let backend, (try? precedes(backend, contents)) == true else { return facts }
    facts.precedesStore = true
    facts.containsStore = backend.progress.term == Term.founding && (try? contains(backend)) == true
    return facts
  }

  /// Why the file cannot be read, if it cannot.
  var damage: String? {
    do throws(BackendError) { _ = try SnapshotFile.inspect(file) } catch {
      return error.description
    }
    return nil
  }

  /// Whether `backend` has the same record at this file's newest revision, or has compacted it.
  private func precedes(_ backend: Backend, _ contents: SnapshotContents) throws -> Bool {
    guard let newest = contents.lastRevision else { return true }
    let view = try backend.makeReadView()
    defer { withExtendedLifetime(view) {} }
    guard let own = try view.record(at: newest) else {
      let compacted = try view.get(.meta, BackendKey.scheduledCompactRevision)
      return newest.main <= compacted.flatMap(RevisionKey.parse)?.revision.main ?? 0
    }
    let reader = try BoltReader(path: file)
    var isEqual = false
    for (name, bucket) in try reader.buckets(in: reader.root)
    where name == BackendBucket.key.nameBytes {
      try reader.scan(bucket) { key, record in
        if RevisionKey.parse(key)?.revision == newest { isEqual = record.compare(own) == 0 }
        return true
      }
    }
    return isEqual
  }

  /// Whether this file has every entry that clients have written to `backend`. Revisions alone do
  /// not prove that, because users, roles and leases change without them.
  private func contains(_ backend: Backend) throws -> Bool {
    let (reader, view) = (try BoltReader(path: file), try backend.makeReadView())
    defer { withExtendedLifetime(view) {} }
    let buckets = try reader.buckets(in: reader.root)
    return try [BackendBucket.key, .lease, .auth, .authUsers, .authRoles].allSatisfy { table in
      var unmatched = 0
      try view.scan(table) { (_, _) throws(BackendError) in
        unmatched += 1
        return true
      }
      for (name, bucket) in buckets where name == table.nameBytes {
        try reader.scan(bucket) { key, value in
          let revision = table == .key ? RevisionKey.parse(key)?.revision : nil
          let own = try? revision.map(view.record) ?? view.get(table, key)
          if own?.compare(value) == 0 { unmatched -= 1 }
          return true
        }
      }
      return unmatched == 0
    }
  }

  /// Under another name, the file could still be changed after it is deleted here.
  private var hasOneName: Bool {
    var status = stat()
    return lstat(file, &status) == 0 && status.st_mode & S_IFMT == S_IFREG && status.st_nlink == 1
  }

  // MARK: - Import

  /// Creates a store of Apus from the file, with the membership that the WAL describes. The store
  /// appears in one step, and the file is not changed.
  ///
  /// - Parameter recovered: the WAL from its newest snapshot record on.
  /// - Parameter isDisposable: whether the caller deletes the file next. Long values then stay in it.
  func importStore(
    into directory: String, _ recovered: WALRecovered, maxLearners: Int, options: BackendOptions,
    isDisposable: Bool = false
  ) throws -> SnapshotContents {
    let start = recovered.snapshot
    var path = file
    // The keys were checked for the facts, and the import checks them again.
    var contents = try SnapshotFile.metadata(of: path)
    if contents.consistentIndex < start.index {
      // etcd exited between receiving a snapshot and installing it.
      path = layout.receivedSnapshot(start.index)
      contents = try SnapshotFile.inspect(path)
    }
    let end = contents.consistentIndex
    guard (start.index...recovered.lastIndex).contains(end) else {
      throw StorageError(
        "etcd's store \(path) ends at entry \(end), but its WAL covers entries \(start.index) to "
          + "\(recovered.lastIndex): they do not belong together. \(Self.remedy)")
    }
    let term =
      end == start.index ? start.term : recovered.entries[Int(end - start.index) - 1].term
    var overrides = SnapshotOverrides()
    overrides.setProgress(consistentIndex: end, term: term)
    // From 3.6 on, the store's own tables hold the authoritative membership.
    let version = contents.storageVersion.flatMap { Release(String(decoding: $0, as: UTF8.self)) }
    let own = Release.own.withoutPatch
    if let version, version > own {
      let advice =
        recovered.isAtFounding
        ? "Move the data directory aside, and restore the backup with `apusutl snapshot restore`"
        : "Start etcd again, run `etcdctl downgrade enable \(own.minorText)`, and wait until "
          + "`etcdctl endpoint status` shows that storage version"
      throw StorageError(
        "etcd's store \(path) has version \(version), and Apus supports versions up to \(own). "
          + advice)
    }
    if version.map({ $0 < Release(3, 6) }) ?? true, !listsMembersAlone(contents, recovered) {
      overrides.replaceMembership(
        try membership(recovered, through: end, maxLearners: maxLearners))
    }
    return try Backend.importSnapshot(
      path: path, into: directory, options: options, overrides: overrides,
      keepsFile: isDisposable && path == file && hasOneName)
  }

  /// etcd 3.8 writes no `.snap` files, even while its store has an older version, and keeps the
  /// members only in the store's tables (`saveWALAndSnap` in etcdutl/snapshot/v3_snapshot.go).
  /// Tables that an older release has left stale do not agree with the WAL.
  private func listsMembersAlone(_ contents: SnapshotContents, _ recovered: WALRecovered) -> Bool {
    let start = recovered.snapshot
    guard start.index > 0, !Path.exists(layout.snapshots + "/" + RaftSnapshotFile.name(start))
    else { return false }
    if start.term == Term.founding, contents.consistentIndex > start.index { return true }
    // The WAL does not say whether a later change was refused.
    let changed = recovered.entries
      .filter { $0.kind == .configurationChange && $0.index <= contents.consistentIndex }
      .compactMap { try? ConfChange(decoding: $0.data).nodeID }
    let members = contents.members.compactMap { try? MemberRecord(decodingJSON: $0.value) }
    let listed = Membership(members: members, removed: [], clusterVersion: nil).confState
    return !members.isEmpty
      && Set(listed.voters).symmetricDifference(start.confState.voters).isSubset(of: changed)
      && Set(listed.learners).symmetricDifference(start.confState.learners).isSubset(of: changed)
  }

  /// Before 3.6 the authoritative membership is in the newest `.snap` file and in the WAL.
  private func membership(
    _ recovered: WALRecovered, through end: LogIndex, maxLearners: Int
  ) throws -> Membership {
    var membership = Membership()
    if recovered.snapshot.index > 0 {
      let path = layout.snapshots + "/" + RaftSnapshotFile.name(recovered.snapshot)
      do {
        let snapshot = try RaftSnapshotFile(try WholeFile.read(path)).snapshot
        membership = try Membership(decodingV2Store: snapshot.data)
      } catch {
        throw StorageError(
          "\(path), which lists the members, cannot be used: \(error). \(Self.remedy)")
      }
    }
    for entry in recovered.entries where entry.index <= end {
      membership.follow(entry, maxLearners: maxLearners)
    }
    return membership
  }

  private static let remedy =
    "Move the data directory aside, then restore a snapshot or replace the member (member remove, "
    + "member add)"
}
