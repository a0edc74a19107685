import ApusBase
import ApusObservability
import ApusStorage
import RaftActor
import StoreActor

// What `--force-new-cluster` makes of a store that was copied while its member ran.

extension Backend {
  func restoreLostValues(from wal: String, log: EtcdLogger) throws {
    var lost = try LostValues(of: self)
    guard !lost.isEmpty else { return }
    let reader = WALReader(directory: wal)
    for segment in try reader.segments() {
      _ = try reader.forEachRecord(in: segment) { (record) throws(WALError) in
        if record.kind == .entry, let entry = try? Entry(decoding: record.data) { lost.take(entry) }
      }
      try lost.commit()
    }
    log.warn("restored lost values from the WAL", ("values", lost.restoredCount))
  }

  /// Takes a copy whose LMDB file is newer than its value files back to its last complete revision.
  ///
  /// - Returns: the store's position in the Raft log.
  func dropUncopiedRevisions(log: EtcdLogger) throws -> SnapshotMetadata {
    if let revision = try firstUncopiedRevision() {
      let count = try removeRecords(from: revision)
      log.warn(
        "the newest values are not in this copy: its keys go back to the revision before them",
        ("revision", revision - 1), ("discarded-changes", count))
    }
    let membership = try StoreLoader.membership(backend: self, position: SnapshotMetadata())
    return SnapshotMetadata(
      index: progress.consistentIndex, term: progress.term, confState: membership.confState)
  }
}
