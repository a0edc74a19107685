public import ApusBase
import ApusCompatibility
public import ApusStorage
import EtcdAPI
public import RaftActor
import SwiftProtobuf

/// Loads the state machine from the database, at startup and after a snapshot is installed.
public enum StoreLoader {
  public enum LoadError: Error, CustomStringConvertible {
    case unreadable(table: String, reason: String)

    public var description: String {
      switch self {
      case .unreadable(let table, let reason):
        "table \(table) of the store cannot be read (\(reason)). Move the data directory aside, "
          + "then replace the member (member remove, member add) or restore a backup"
      }
    }
  }

  /// - Parameter lessor: an empty lessor, or the one whose leases are to be replaced.
  /// - Parameter legacyMembership: the v2 store that came with a received snapshot, or empty. It is
  ///   authoritative if the sender is older than 3.6.
  /// - Parameter position: where the Raft log begins. If the store ends there, this configuration
  ///   is authoritative, because a file from before 3.6 may still list a promoted member as a
  ///   learner.
  /// - Parameter term: the term of the last applied entry, used if the file has none (etcd 3.4).
  /// - Parameter kind: the job that the loading is reported as a part of.
  public static func load(
    backend: Backend, settings: StateMachine<DiskRecords>.Settings, lessor: Lessor,
    legacyMembership: Bytes = [], position: SnapshotMetadata = SnapshotMetadata(), term: Term = 0,
    as kind: LongJob.Kind = .start, failed: @escaping @Sendable (BackendError) -> Never
  ) throws -> StateMachine<DiskRecords> {
    let view = try backend.makeReadView()
    let job = LongJob(kind, .init("loading the keys", unit: "records"), total: backend.recordCount)
    defer { job.end() }
    let kv = try keyValues(backend: backend, job: job, failed: failed)
    let buffers = kv.store.buffers
    var lessor = lessor
    lessor.demote()
    lessor.restore(
      try table(view, .lease) { _, value in try LeaseRecord(decoding: value) },
      at: backend.progress.consistentIndex)
    kv.forEachLeasedKey { lease, key in lessor.attach(restored: key, to: lease) }
    let alarms = try table(view, .alarm) { key, _ in try AlarmSet.Alarm(decoding: key) }
    let (auth, isNumbered) = try auth(view)
    // Store the auth revision, as etcd does. An etcd member that receives a snapshot without one
    // reads it as 0.
    if !isNumbered, let write = auth.revisionWrite.value {
      buffers.put(.auth, AuthState.revisionKey, write)
    }
    if let tie = settings.walTie { buffers.put(.meta, BackendKey.walTie, tie) }
    let progress = backend.progress
    var machine = StateMachine(
      settings: settings, kv: kv, lessor: lessor, alarms: AlarmSet(alarms),
      membership: try membership(
        backend: backend, legacyMembership: legacyMembership, position: position),
      auth: auth,
      applied: progress.consistentIndex,
      appliedTerm: progress.term == 0 ? term : progress.term)
    machine.etcdSkipsLogins = try view.get(.cluster, BackendKey.etcdSkipsLogins) != nil
    // etcd 3.4 leaves an old term in the file, so Raft's term counts wherever it is known.
    let known = position.index == machine.applied ? position.term : term
    machine.lineage = Lineage(
      stored: try view.get(.meta, BackendKey.lineage).map { Bytes($0) }, index: machine.applied,
      term: known == 0 ? progress.term : known)
    return machine
  }

  /// Loads the cluster's membership. The parameters are those of `load`.
  public static func membership(
    backend: Backend, legacyMembership: Bytes = [], position: SnapshotMetadata
  ) throws -> Membership {
    var membership = try membership(try backend.makeReadView(), legacy: legacyMembership)
    if backend.progress.consistentIndex == position.index {
      membership.reconcile(position.confState)
    }
    return membership
  }

  /// The keys and their history.
  public static func keyValues(
    backend: Backend, job: LongJob? = nil, failed: @escaping @Sendable (BackendError) -> Never
  ) throws -> KeyValueMachine<DiskRecords> {
    let view = try backend.makeReadView()
    return try KeyValueMachine(
      restoring: DiskRecords(buffers: try BufferedRecordStore(backend: backend), failed: failed),
      finishedCompactRevision: try revision(view, BackendKey.finishedCompactRevision),
      scheduledCompactRevision: try revision(view, BackendKey.scheduledCompactRevision), job: job)
  }

  /// The keys of a bbolt file and their history. Nothing can be written to it.
  public static func keyValues(
    bolt path: String, progress: ReadProgress? = nil,
    failed: @escaping @Sendable (BackendError) -> Never
  ) throws -> KeyValueMachine<BoltRecords> {
    let records = try BoltRecords(path: path, progress: progress, failed: failed)
    return try KeyValueMachine(
      restoring: records, finishedCompactRevision: records.finishedCompactRevision,
      scheduledCompactRevision: records.scheduledCompactRevision)
  }

  private static func membership(_ view: ReadView, legacy: Bytes) throws -> Membership {
    var stored = Membership(
      members: try table(view, .members) { _, value in try MemberRecord(decodingJSON: value) },
      removed: try table(view, .membersRemoved) { key, _ in
        MemberID(String(decoding: key, as: UTF8.self), radix: 16)
      }.compactMap { $0 })
    func text(_ key: Bytes) throws -> String? {
      try view.get(.cluster, key).map { String(decoding: $0, as: UTF8.self) }
    }
    stored.versions = try VersionState(
      clusterVersion: text(BackendKey.clusterVersion),
      downgrade: view.get(.cluster, BackendKey.downgrade).map {
        try DowngradeInfo(decodingJSON: Bytes($0))
      }, rule: text(BackendKey.oldestRelease).flatMap(RecordedRule.init))
    stored.barredNames = try view.get(.cluster, BackendKey.barredNames).map {
      try Membership.names(decodingJSON: Bytes($0))
    }
    stored.abandoned =
      try view.get(.cluster, BackendKey.abandonedMembers).map { Bytes($0).bigEndianWords } ?? []
    guard !legacy.isEmpty, var told = try? Membership(decodingV2Store: legacy) else {
      return stored
    }
    // The v2 store never holds these fields, so they come from the tables.
    told.versions.downgrade = stored.versions.downgrade
    told.versions.rule = stored.versions.rule
    told.barredNames = stored.barredNames
    told.abandoned = stored.abandoned
    // The tables are authoritative from 3.6 on. In older releases they may be stale.
    return told.versions.isLegacy || stored.members.isEmpty ? told : stored
  }

  /// - Returns: the users and roles, and whether the database holds an auth revision.
  private static func auth(_ view: ReadView) throws -> (AuthState, isNumbered: Bool) {
    let flag = try view.get(.auth, AuthState.enabledKey).map { Bytes($0) }
    var revision: UInt64 = 0
    if let value = try view.get(.auth, AuthState.revisionKey) {
      guard let number = UInt64(bigEndianBytes: value) else {
        throw LoadError.unreadable(table: "auth", reason: "a revision that has not eight bytes")
      }
      revision = number
    }
    let state = AuthState(
      isEnabled: flag == [1], revision: revision,
      users: try table(view, .authUsers) { _, value in try UserRecord(decoding: value) },
      roles: try table(view, .authRoles) { _, value in try Authpb_Role(serializedBytes: value) })
    return (state, revision > 0)
  }

  private static func revision(_ view: ReadView, _ key: Bytes) throws -> Int64 {
    guard let value = try view.get(.meta, key) else { return -1 }
    guard let (revision, _) = RevisionKey.parse(value) else {
      throw LoadError.unreadable(
        table: "meta", reason: "\(String(decoding: key, as: UTF8.self)) is no revision")
    }
    return revision.main
  }

  private static func table<Value>(
    _ view: ReadView, _ bucket: BackendBucket, _ read: (Bytes, Bytes) throws -> Value
  ) throws -> [Value] {
    var values: [Value] = []
    var failure: (any Error)?
    try view.scan(bucket) { key, value in
      do {
        values.append(try read(Bytes(key), Bytes(value)))
        return true
      } catch {
        failure = error
        return false
      }
    }
    if let failure {
      throw LoadError.unreadable(table: bucket.name.description, reason: "\(failure)")
    }
    return values
  }
}

extension StateMachine where Records == DiskRecords {
  /// Has the next commit store `tie`, and the first commit after each installed snapshot too.
  public mutating func setWALTie(_ tie: Bytes?) {
    settings.walTie = tie
    // An earlier tie may belong to another WAL.
    guard let tie else { return kv.store.buffers.delete(.meta, BackendKey.walTie) }
    kv.store.buffers.put(.meta, BackendKey.walTie, tie)
  }
}
