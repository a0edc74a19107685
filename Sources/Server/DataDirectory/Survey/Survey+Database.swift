import ApusBase
import ApusConfiguration
import ApusStorage
import RaftActor
import StoreActor

extension Survey.Database {
  /// Reads the whole file, and finds out how it relates to the store.
  ///
  /// - Parameter wal: as etcd reads it.
  /// - Parameter later: nil unless the WAL has all entries after the store.
  /// - Throws: if etcd is running on the file, or for an error that says nothing about the file.
  mutating func inspect(
    _ layout: MemberDirectory, _ backend: Backend?, wal: WALRecovered?, later: LaterEntries?
  ) throws {
    let file = layout.etcdStore
    let lock = try EtcdStoreLock(file, isExclusive: false, wal: nil, timeout: nil)
    defer { withExtendedLifetime(lock) {} }
    do {
      isVerified = try BoltReader(path: file).verifyChecksum()
      let contents = try SnapshotFile.inspect(file)
      (index, hasKeys) = (contents.consistentIndex, contents.recordCount > 0)
      bytes = Int64(contents.recordBytes + 16 * contents.recordCount)
      let founding = RaftSnapshotFile.name(SnapshotMetadata(index: index, term: Term.founding))
      hasFoundingSnapshot = try FileSystem.exists(layout.snapshots + "/" + founding)
      if let backend { try compare(file, contents, with: backend, later) }
      if origin == .unknown { origin = try origin(of: contents, among: EtcdFiles(layout).recorded) }
      guard let wal else { return }
      let source = try EtcdImport(layout, wal)
      (refusal, mislisted) = (source?.refusal, source?.mislisted ?? [])
    } catch {
      if error.isFailedLookAtDatabase { throw error }
      damage = "\(error)"
    }
  }

  private mutating func compare(
    _ file: String, _ contents: SnapshotContents, with backend: Backend, _ later: LaterEntries?
  ) throws {
    var found = LaterEntries.Damage()
    let revoked = later?.entries.last?.index ?? 0 >= index ? later?.revokedLeases : nil
    comparison =
      try unlessDamaged(Survey.Comparison(file, contents, backend, revoked, &found)) ?? .unknown
    guard comparison <= .lacks, let later else { return }
    // Other voters have applied the entries to intact data, and this member must agree with them.
    let membership = try? StoreLoader.membership(backend: backend, position: SnapshotMetadata())
    let unwitnessed = later.sinceSoleVoter(startingWith: membership ?? Membership())
    hasMisledClients = unwitnessed.mayDepend(on: found)
  }

  /// etcd leaves the lineage as it finds it. A restore does too, but begins at a low index again.
  private func origin(of contents: SnapshotContents, among recorded: [EtcdFiles.Fingerprint])
    -> Origin
  {
    let lineage = contents.lineage.map { CRC32C.extend(0, $0) }
    let hasLineage = lineage != nil && recorded.contains { $0.lineage == lineage }
    guard let first = recorded.first, hasLineage || comparison != .contradicts else {
      return .unknown
    }
    if contents.isWrittenByApus || index == first.index { return .unrecordedExport }
    return index > first.index ? .continued : .unknown
  }
}
