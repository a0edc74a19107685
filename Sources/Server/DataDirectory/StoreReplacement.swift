public import ApusBase
public import ApusConfiguration
public import ApusObservability
import ApusStorage
public import RaftActor
import StoreActor

/// Replaces the store of a stopped member by a snapshot of a peer's store.
///
/// The member keeps its ID, because its WAL keeps its vote and every entry that it has acknowledged.
/// The result looks like a snapshot that a leader sent just before a crash, and the next start
/// installs it.
public struct StoreReplacement: Sendable {
  /// What the WAL must record so that the member continues from a snapshot.
  public struct Plan: Equatable {
    public let hardState: HardState

    /// - Parameter donorTerm: the Raft term of the member that the snapshot came from.
    public init(
      _ snapshot: Lineage, donorTerm: Term, wal: WALRecovered, replacing copy: DataCopy
    ) throws(StorageError) {
      guard copy.coverage(by: snapshot, of: wal.metadata.clusterID) != .conflict else {
        throw StorageError("the snapshot has other entries than this member has committed")
      }
      // The WAL supplies what a donor that is behind lacks.
      guard max(snapshot.index, wal.lastIndex) >= copy.commit else {
        throw StorageError("neither the snapshot nor the WAL reaches entry \(copy.commit)")
      }
      guard snapshot.index >= wal.snapshot.index else {
        throw StorageError(
          "the snapshot ends at entry \(snapshot.index), and the WAL begins after "
            + "\(wal.snapshot.index)")
      }
      // A snapshot with another term voids the entries after it. A store from etcd 3.4 may name too
      // old a term, so only a newer one is proof that these entries were never committed.
      let own = wal.entries.last { $0.index <= snapshot.index }?.term ?? wal.snapshot.term
      guard snapshot.term >= own else {
        throw StorageError(
          "the snapshot has term \(snapshot.term) at entry \(snapshot.index), and the WAL \(own)")
      }
      // A follower answers an append below its commit index by acknowledging that index. A deposed
      // leader would count this for its own entries, so the member must reject all terms before
      // the one in which the snapshot's last entry was committed.
      let old = wal.hardState
      let term = max(old.term, donorTerm, snapshot.term)
      hardState = HardState(
        term: term, vote: term == old.term ? old.vote : 0, commit: max(copy.commit, snapshot.index))
    }
  }

  private let layout: MemberDirectory

  public init(_ layout: MemberDirectory) { self.layout = layout }

  /// Where the snapshot is to be downloaded. A start removes what is left there.
  public var download: String { layout.snapshots + "/tmp-repair" }

  /// Verifies the downloaded snapshot, which must be durable, and puts it in the store's place.
  ///
  /// After a crash at any step, the next start finds either the old store or the snapshot.
  /// - Returns: the index of the snapshot's last entry, and where the old files are.
  public func install(donorTerm: Term, log: EtcdLogger) throws -> (index: LogIndex, kept: String) {
    let job = LongJob(
      .repair, .init("checking a fetched snapshot"), total: SnapshotFile.bytesToRead(of: download))
    defer { job.end() }
    let contents = try SnapshotFile.inspect(download) { job.advance(by: $0) }
    guard contents.hadHash else { throw StorageError("the snapshot has no checksum") }
    let members = try contents.members.map { try MemberRecord(decodingJSON: $0.value) }
    let snapshot = SnapshotMetadata(
      index: contents.consistentIndex, term: contents.term ?? 0,
      confState: Membership(members: members, removed: []).confState)
    let lineage = Lineage(stored: contents.lineage, index: snapshot.index, term: snapshot.term)
    let copy = try DataCopy(reading: layout)
    let (wal, recovered) = try WriteAheadLog.open(directory: layout.wal)
    let plan = try Plan(lineage, donorTerm: donorTerm, wal: recovered, replacing: copy)
    let repair = Intent.repair(
      copy, snapshot, plan.hardState, lineage, recovered.metadata.clusterID)
    var executor = PlanExecutor(layout: layout, log: log)
    try executor.run(DirectoryPlan(Survey(marksOf: layout), repair), wal: wal)
    try clearDivergence()
    return (snapshot.index, executor.kept.last ?? layout.store)
  }

  // MARK: - Divergence

  /// No checksum shows that a store differs from the cluster's, so the verdict is kept in a file.
  private var divergenceMark: String { layout.store + "/diverged" }

  public var hasDiverged: Bool { get throws { try FileSystem.exists(divergenceMark) } }

  public func markDivergence() throws(SystemCallError) {
    try WholeFile.write([], to: divergenceMark)
    try DurableDirectory.syncName(of: divergenceMark)
  }

  public func clearDivergence() throws(SystemCallError) {
    try Directory.removeAll(divergenceMark)
    try DurableDirectory.syncName(of: divergenceMark)
  }
}

extension StoreReplacement {
  /// Whether a peer's store can be copied to the disk of `path`; true if its free space is unknown.
  /// The snapshot and the store that is built from it exist at the same time.
  package static func hasSpace(
    forStoreOf bytes: Int64, at path: String, reserving reserved: Int64 = 0
  ) -> Bool {
    Directory.freeBytes(at: path).map { ($0 - reserved) / 2 >= bytes } ?? true
  }
}
