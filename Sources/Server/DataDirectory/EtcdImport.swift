import ApusBase
import ApusCompatibility
import ApusConfiguration
import ApusStorage
import RaftActor
import StoreActor

/// Makes a store of the bbolt file that etcd or a restore has left in a data directory, with the
/// membership that the WAL describes.
struct EtcdImport {
  private let layout: MemberDirectory
  private var path: String
  private var overrides = SnapshotOverrides()
  /// Set if a later release of etcd has written the file.
  private(set) var refusal: String?
  /// The learners to which the import would give a vote.
  private(set) var mislisted: Set<MemberID> = []

  /// Only reads. Returns nil if the WAL does not continue the file.
  ///
  /// - Parameter recovered: the WAL from its newest snapshot record on.
  init?(_ layout: MemberDirectory, _ recovered: WALRecovered) throws {
    (self.layout, path) = (layout, layout.etcdStore)
    let start = recovered.snapshot
    var contents = try SnapshotFile.metadata(of: path)
    if contents.consistentIndex < start.index,
      try FileSystem.exists(layout.receivedSnapshot(start.index))
    {
      // etcd exited between receiving a snapshot and installing it.
      path = layout.receivedSnapshot(start.index)
      contents = try SnapshotFile.inspect(path)
    }
    let end = contents.consistentIndex
    guard (start.index...recovered.lastIndex).contains(end) else { return nil }
    let term =
      end == start.index ? start.term : recovered.entries[Int(end - start.index) - 1].term
    overrides.setProgress(consistentIndex: end, term: term)
    // etcd gets this key in a snapshot from Apus, and does not keep it up to date.
    overrides.remove(.cluster, BackendKey.etcdSkipsLogins)
    // From 3.6 on, the store's own tables hold the authoritative membership.
    let version = contents.storageVersion.flatMap { Release(String(decoding: $0, as: UTF8.self)) }
    let own = Release.ownVersion
    if let version, version > own {
      let advice =
        recovered.isAtFounding
        ? "Move the data directory aside, and restore the backup with `apusutl snapshot restore`"
        : "Start etcd again, run `etcdctl downgrade enable \(own.minorText)`, and wait until "
          + "`etcdctl endpoint status` shows that storage version"
      refusal =
        "etcd's store \(path) has version \(version), and Apus supports versions up to \(own). "
        + advice
    }
    guard version?.behaviour.hasVersionedStore != true, !contents.isWrittenByApus,
      try !listsMembersAlone(contents, recovered)
    else { return }
    let (membership, mislisted) = try membership(recovered, of: contents)
    overrides.replaceMembership(membership)
    self.mislisted = mislisted.subtracting(membership.removed)
  }

  /// The store appears in one step, and the file is not changed.
  ///
  /// - Parameter sharesFile: whether the caller deletes the file next. Long values then stay in it.
  @discardableResult
  static func run(
    _ layout: MemberDirectory, _ recovered: WALRecovered?, into directory: String,
    replacingStore proof: Proof? = nil,
    options: BackendOptions = BackendOptions(), sharesFile: Bool = false
  ) throws -> SnapshotContents {
    guard let recovered, let source = try Self(layout, recovered) else {
      throw StorageError("the WAL \(layout.wal) does not continue \(layout.etcdStore)")
    }
    // Under another name, the file could still be changed after it is deleted here.
    let file = try FileStatus(source.path, followingLinks: false)
    let hasOneName = file?.kind == .regular && file?.linkCount == 1
    let job = LongJob(
      .takeover, .init("converting the database of etcd"),
      total: SnapshotFile.bytesToRead(of: source.path))
    defer { job.end() }
    return try Backend.importSnapshot(
      path: source.path, into: directory, options: options, overrides: source.overrides,
      keepsFile: sharesFile && source.path == layout.etcdStore && hasOneName,
      replacing: proof != nil, progress: { job.advance(by: $0) })
  }

  /// etcd 3.8 writes no `.snap` files, even while its store has an older version, and keeps the
  /// members only in the store's tables (`saveWALAndSnap` in etcdutl/snapshot/v3_snapshot.go).
  /// Tables that an older release has left stale do not agree with the WAL.
  private func listsMembersAlone(_ contents: SnapshotContents, _ recovered: WALRecovered) throws
    -> Bool
  {
    let start = recovered.snapshot
    guard start.index > 0,
      try !FileSystem.exists(layout.snapshots + "/" + RaftSnapshotFile.name(start))
    else { return false }
    if start.term == Term.founding, contents.consistentIndex > start.index { return true }
    // The WAL does not say whether a later change was refused.
    let changed = recovered.entries
      .filter { $0.kind == .configurationChange && $0.index <= contents.consistentIndex }
      .compactMap { try? ConfChange(decoding: $0.data).nodeID }
    let members = contents.members.compactMap { try? MemberRecord(decodingJSON: $0.value) }
    let listed = Membership(members: members, removed: []).confState
    return !members.isEmpty
      && Set(listed.voters).symmetricDifference(start.confState.voters).isSubset(of: changed)
      && Set(listed.learners).symmetricDifference(start.confState.learners).isSubset(of: changed)
  }

  /// Before 3.6 the authoritative membership is in the newest `.snap` file and in the WAL.
  ///
  /// Before 3.5.31, etcd lists a learner as a voter once it is updated (etcd#21694). It then refuses
  /// to promote it. `mislisted` has those to which that list or that promotion would give a vote.
  private func membership(
    _ recovered: WALRecovered, of contents: SnapshotContents
  ) throws -> (Membership, mislisted: Set<MemberID>) {
    var (membership, mislisted) = (Membership(), Set<MemberID>())
    if recovered.snapshot.index > 0 {
      let path = layout.snapshots + "/" + RaftSnapshotFile.name(recovered.snapshot)
      do {
        let snapshot = try RaftSnapshotFile(try WholeFile.read(path)).snapshot
        membership = try Membership(decodingV2Store: snapshot.data)
        mislisted = Set(membership.confState.voters)
          .intersection(snapshot.metadata.confState.learners)
      } catch {
        if error.isFailedLookAtDatabase { throw error }
        // etcd falls back on an older one too (`LoadNewestAvailable` in etcdserver/api/snap).
        let reader = WALReader(directory: layout.wal, asEtcd: true)
        let before = recovered.snapshot.index - 1
        guard let older = try unlessDamaged(reader.recover(from: before, isCopy: true)) else {
          throw StorageError("\(path), which lists the members, cannot be used: \(error)")
        }
        return try self.membership(older, of: contents)
      }
    }
    // etcd has judged these entries by a limit of its own. Its tables may be stale, but they show
    // whether it has ever accepted a second learner.
    let accepted = contents.members.map(\.key) + contents.removedMembers
    // From 3.5 on, the store says whom Raft counts (server/storage/schema/confstate.go).
    let voters = contents.confState.flatMap(ConfState.init(storedJSON:))?.voters ?? []
    var (stored, updated) = (membership, Set<MemberID>())
    for entry in recovered.entries {
      let change = entry.kind == .configurationChange ? try? ConfChange(decoding: entry.data) : nil
      if let change, !voters.contains(change.nodeID) {
        if membership.updatesLearner(change) { updated.insert(change.nodeID) }
        if change.kind == .addNode { mislisted.formUnion(updated.intersection([change.nodeID])) }
      }
      let wasAccepted = change.map { accepted.contains(Bytes($0.nodeID.hex.utf8)) } ?? false
      membership.follow(entry, maxLearners: wasAccepted ? .max : 1)
      if entry.index <= contents.consistentIndex { stored = membership }
    }
    return (stored, mislisted)
  }
}

extension Membership {
  fileprivate func updatesLearner(_ change: ConfChange) -> Bool {
    var trial = self
    return change.kind == .updateNode && isLearner(change.nodeID)
      && (try? trial.apply(change, maxLearners: .max)) != nil
  }
}
