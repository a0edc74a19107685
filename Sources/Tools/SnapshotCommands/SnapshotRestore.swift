// A backup becomes the data directory of a new member.

public import ApusBackup
import ApusBase
public import ApusCommandKit
import ApusConfiguration
import ApusDataDirectory
public import ApusStorage
import Glibc
import RaftActor
import StoreActor

/// Makes a member of a new cluster whose store is that of a backup.
///
/// A snapshot is restored in etcd's layout, so that etcd can start on the directory. Apus takes it over
/// at its first start.
public struct SnapshotRestore {
  let directory: MemberDirectory
  let identities: InitialIdentities
  /// How much to raise the newest revision, which counts as compacted then.
  let revisionBump: Int64
  let console: Console
  let runID = RunID.random(in: 1...RunID.max)

  private var log: ConsoleLog { ConsoleLog(console: console) }

  private var owner: WALMetadata {
    WALMetadata(nodeID: identities.localID, clusterID: identities.clusterID)
  }

  /// What the log begins with: the members of the new cluster, all in one term.
  private var position: SnapshotMetadata {
    SnapshotMetadata(
      index: LogIndex(identities.members.count), term: Term.founding,
      confState: ConfState(voters: identities.members.map(\.id)))
  }

  public var path: String { directory.path }

  func run(snapshot: String, checksHash: Bool, _ losses: LossPolicy) throws(CommandFailure) {
    log.info(
      "restoring snapshot", ("path", snapshot), ("wal-dir", directory.wal),
      ("data-dir", directory.path))
    let bar = ProgressBar("restoring \(snapshot)", total: SnapshotFile.bytesToRead(of: snapshot))
    defer { bar.clear() }
    if checksHash { try checkHash(of: snapshot, bar.advance) }
    try build { scratch, file in
      let store = scratch + "/store.tmp"
      if try restoreMember(withExport: snapshot, scratch: store, to: file, losses) { return }
      do throws(BackendError) { try BoltReader(path: snapshot).verifyChecksum() } catch {
        guard case .badSnapshot(_, .wrongChecksum) = error else { throw error }
        try losses.admit(
          "\(snapshot) is damaged, so some restored values may be wrong",
          remedy: "Prefer another backup")
      }
      let overrides = try overrides {
        try SnapshotFile.inspect(snapshot, checksHash: false).lastRevision?.main ?? 0
      }
      try SnapshotFile.rewrite(snapshot, to: file, overrides: overrides, progress: bar.advance)
    }
    bar.clear()
    log.info(
      "restored snapshot", ("path", snapshot), ("wal-dir", directory.wal),
      ("data-dir", directory.path), ("member-id", identities.localID.hex),
      ("cluster-id", identities.clusterID.hex))
  }

  /// The export in a data directory stands for that directory, which is ahead of it after a crash.
  ///
  /// - Returns: false if only the file itself can be restored.
  private func restoreMember(
    withExport export: String, scratch: String, to file: String, _ losses: LossPolicy
  ) throws -> Bool {
    guard let layout = try MemberDirectory(withDatabase: FileSystem.resolved(export)),
      try FileSystem.exists(export)
    else { return false }
    var options = BackendOptions()
    (options.isCopy, options.isReadOnly) = (true, true)
    defer { try? Directory.removeAll(scratch) }
    do {
      guard try Backend.exists(directory: layout.store) else { return false }
      let member = try DataDirectory(layout, for: .read(mayRebuild: true)) {
        try Backend.open(directory: $0, options: options)
      }
      guard try !EtcdFiles(layout).hasOtherDatabase else {
        if member.isEtcds { return false }
        throw StorageError("it is not the last export of the store \(layout.store)")
      }
      let backend = try member.currentStore(scratch: scratch)
      // Damage that the replay finds ends the process, whereas this falls back on the file.
      _ = try backend.hashBackend()
      let rest = UnappliedEntries(walDirectory: layout.wal, after: backend)
      if let problem = rest.problem {
        try losses.admit(
          "writes that are only in the WAL may be missing: \(problem)",
          remedy: "If the member has a --wal-dir, pass it to \"apusutl snapshot save FILE "
            + "--data-dir \(layout.path)\", and restore that file")
      }
      if let warning = rest.warning { console.printError(warning) }
      let store = try OfflineStore(backend: backend) { [console] in console.exit(with: $0) }
      for entry in rest.entries { try store.apply(entry) }
      var changes = store.takeUncommitted()
      changes.add(try overrides { store.revision })
      log.info("restoring all that the member has written", ("path", layout.member))
      _ = try SnapshotFile.export(from: try backend.makeReadView(), to: file, overrides: changes)
      return true
    } catch {
      if error is CommandFailure || error.isFailedLookAtDatabase { throw error }
      try losses.admit(
        "\(export) alone may lack the member's last writes: \(error)",
        remedy: "Stop the member, and restore the file that \"apusutl salvage FILE --data-dir "
          + "\(layout.path)\" saves")
      return false
    }
  }

  /// Builds the directory from a continuous backup, without a snapshot file in between.
  ///
  /// - Parameters:
  ///   - forEtcd: exports the replayed store in etcd's format, instead of moving it into place.
  ///   - replay: gets a temporary directory on the data directory's disk, and returns the store
  ///     with any changes to it.
  public func run(forEtcd: Bool, replay: (String) throws -> (RestoredStore, SnapshotOverrides))
    throws(CommandFailure)
  {
    try build { scratch, file in
      let (store, changes) = try replay(scratch)
      defer { withExtendedLifetime(store) {} }
      var overrides = try overrides { store.position.revision }
      overrides.add(changes)
      log.info(
        "writing the data directory", ("wal-dir", directory.wal), ("data-dir", directory.path),
        ("member-id", identities.localID.hex), ("cluster-id", identities.clusterID.hex))
      if !forEtcd {
        // Without a tie, the member's former WAL would seem to continue this store.
        overrides.set(.meta, BackendKey.walTie, WALTie(owner: owner, run: runID).encoded)
        if try store.backend.move(to: MemberDirectory(scratch).store, with: overrides) { return }
      }
      let progress = GrowingFile("writing", path: file, total: store.backend.sizeInUseBytes)
      defer { progress.stop() }
      _ = try SnapshotFile.export(
        from: try store.backend.makeReadView(), to: file, overrides: overrides)
    }
  }

  /// Builds the directory from a stopped member's store, which is only read.
  ///
  /// - Parameters:
  ///   - changes: what the entries that are only in its WAL do to the store.
  ///   - revision: the newest one, with those changes.
  public func run(store: Backend, changes: SnapshotOverrides, revision: Int64)
    throws(CommandFailure)
  {
    try build { _, file in
      var changes = changes
      changes.add(try overrides { revision })
      let progress = GrowingFile("writing", path: file, total: store.sizeInUseBytes)
      defer { progress.stop() }
      _ = try SnapshotFile.export(from: try store.makeReadView(), to: file, overrides: changes)
    }
  }

  public var clusterID: UInt64 { identities.clusterID }
  public var hasPeers: Bool { identities.members.count > 1 }

  // MARK: Checks

  /// Compares the SHA-256 that a client has put behind the store.
  private func checkHash(of snapshot: String, _ progress: @escaping ReadProgress)
    throws(CommandFailure)
  {
    let hashes: (stored: Bytes, computed: Bytes)?
    do throws(BackendError) {
      hashes = try SnapshotFile.hashes(snapshot, progress: progress)
    } catch {
      throw CommandFailure(error)
    }
    guard let (stored, computed) = hashes else {
      throw failure(
        "snapshot missing hash but --skip-hash-check=false",
        notice: "\(snapshot) has no SHA-256 at its end: it was cut short, or is a copy out of a "
          + "data directory, for which there is --skip-hash-check")
    }
    guard stored == computed else {
      throw failure(
        "expected sha256 \(Self.list(stored)), got \(Self.list(computed))",
        notice: "\(snapshot) is damaged: take another backup")
    }
  }

  /// Go's text of a slice of bytes.
  private static func list(_ bytes: Bytes) -> String {
    "[" + bytes.map { "\($0)" }.joined(separator: " ") + "]"
  }

  // MARK: Building

  private var membership: Membership {
    Membership(members: identities.records, removed: [])
  }

  private func build(writeStore: (_ scratch: String, _ file: String) throws -> Void)
    throws(CommandFailure)
  {
    try DirectoryBuilder(directory).build { place in
      try place.writeEtcdFiles(Snapshot(metadata: position, data: membership.v2StoreJSON())) {
        try writeStore(place.path, $0)
      }
      try buildLog(in: place)
    }
  }

  /// What the new cluster does not take over from the old one.
  private func overrides(revision: () throws -> Int64) throws -> SnapshotOverrides {
    var overrides = SnapshotOverrides()
    overrides.setProgress(consistentIndex: position.index, term: position.term)
    overrides.setConfState(position.confState)
    overrides.setPortableVersion()
    // Its members agree on a version anew, as those of any new cluster do.
    overrides.clear(.cluster)
    overrides.replaceMembership(membership)
    if revisionBump > 0 {
      overrides.add(try .raising(try revision(), by: revisionBump, console: console))
    }
    return overrides
  }

  private func buildLog(in place: MemberDirectory) throws {
    let log = try WriteAheadLog.create(directory: place.wal, metadata: owner)
    log.append(
      hardState: HardState(term: position.term, vote: 0, commit: position.index),
      entries: identities.entries)
    log.append(snapshot: position)
    if try Backend.exists(directory: place.store) { log.append(run: runID) }
    try log.close()
  }

  // MARK: Errors

  private func failure(_ message: String, notice: String? = nil) -> CommandFailure {
    CommandFailure(CommandFailure.Code.error, message, notice: notice)
  }
}

extension SnapshotOverrides {
  /// What `--bump-revision` changes in a store whose revision is `newest`.
  public static func raising(_ newest: Int64, by amount: Int64, console: Console)
    throws(CommandFailure) -> SnapshotOverrides
  {
    let bump: RevisionBump
    do { bump = try RevisionBump(of: newest, by: amount) } catch {
      throw .badArguments("--bump-revision \(error)")
    }
    ConsoleLog(console: console).info(
      "bumping latest revision", ("latest-revision", "\(newest)"), ("bump-amount", "\(amount)"),
      ("new-latest-revision", "\(bump.raised.main)"))
    return bump.overrides
  }
}
