import ApusBase
import Synchronization

// A store that was copied file by file while its member ran: the tree may be newer than the value files.

extension Backend {
  /// The most revisions that can plausibly be written during a copy. Dropping more would be data
  /// loss rather than a repair.
  private static let uncopiedRevisionsMax: Int64 = 10_000

  /// The first revision whose values had not been written when their files were copied; nil if all are there.
  ///
  /// - Throws: if anything else is missing, as then the copy is not just a moment older.
  public func firstUncopiedRevision() throws(BackendError) -> Int64? {
    let files = values.files
    let newest = ValueFile.Kind.allCases.compactMap { kind in
      files.all.filter { $0.value.name.kind == kind }.keys.max()
    }
    let compacted = try withExtendedLifetime(makeReadView()) { (view) throws(BackendError) in
      try view.get(.meta, BackendKey.scheduledCompactRevision).flatMap(RevisionKey.parse)
    }
    let short = writer.withLock {
      Set($0.values.usage.files.filter { (try? files.value(at: $0.value.last)) == nil }.keys)
    }
    guard !short.isEmpty else { return nil }
    let last = try makeReadView().lastRevision()?.main ?? 0
    let kept = max(compacted?.revision.main ?? 0, last - Self.uncopiedRevisionsMax)
    var first: Int64?
    try PinnedTransaction(environment).scanStored(from: Revision(main: 0)) {
      (revision, stored) throws(BackendError) in
      guard let place = SeparatedRecord(stored)?.place, short.contains(place.file) else {
        return true
      }
      do throws(BackendError) { _ = try files.value(at: place) } catch {
        // What is not written yet of a segment reads as zeros; other bytes there are damage.
        if let value = try? files.file(of: place).uncheckedValue(at: place), value.last != 0 {
          throw error
        }
        guard newest.contains(place.file) || place.file > newest.max() ?? .max,
          revision.main > kept
        else { throw error }
        first = first ?? revision.main
      }
      return true
    }
    return first
  }

  /// Takes the keys back to what they were before `revision`.
  /// - Returns: how many changes are gone.
  public func removeRecords(from revision: Int64) throws(BackendError) -> Int {
    var batch = WriteBatch()
    var leases: [Bytes: LeaseID] = [:]
    try forEachKey(from: revision) { revision, key, _ in
      batch.removeRecord(revision)
      leases[key] = 0
    }
    let count = batch.count
    try forEachKey(from: 0) { found, key, lease in
      if found.main < revision, leases[key] != nil { leases[key] = lease }
    }
    // A key that returns although its lease was revoked would stay for ever. Its lease returns with
    // the shortest TTL, so that it expires at once.
    let view = try makeReadView()
    for lease in Set(leases.values) where lease != 0 {
      let key = UInt64(bitPattern: lease).bigEndianBytes
      guard try view.get(.lease, key) == nil else { continue }
      batch.put(.lease, key, LeaseRecord(id: lease, ttl: 1).encoded)
    }
    try repair(batch)
    return count
  }

  /// Throws if a value file is missing or cut short, which `BackendOptions.isCopy` has deferred.
  public func requireValues() throws(BackendError) {
    try writer.withLock { (state) throws(BackendError) in try state.values.requireWholeFiles() }
  }

  /// Changes records without advancing the applied index.
  func repair(_ batch: WriteBatch) throws(BackendError) {
    try writer.withLock { (state) throws(BackendError) in try write(batch, progress: nil, &state) }
    try recountValues()
  }

  func recountValues() throws(BackendError) {
    try writer.withLock { (state) throws(BackendError) in
      state.values.adopt(try ValueUsage(counting: environment))
      try publish(state)
    }
  }

  /// Visits the key and lease of each record without reading its value.
  private func forEachKey(
    from first: Int64, _ body: (Revision, Bytes, LeaseID) -> Void
  ) throws(BackendError) {
    try PinnedTransaction(environment).scanStored(from: Revision(main: first)) { revision, stored in
      let record = SeparatedRecord(stored)?.fields ?? stored
      let fields = try? StoredKeyValue(parsing: record)
      body(revision, fields.map { Bytes(record[$0.key]) } ?? [], fields?.lease ?? 0)
      return true
    }
  }
}
