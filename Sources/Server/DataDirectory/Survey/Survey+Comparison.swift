import ApusBase
import ApusStorage
import StoreActor

extension Survey.Comparison {
  /// Compares etcd's database with the store, record by record.
  ///
  /// It cannot tell damage from a change by etcd, so it misses damage in leases, members and
  /// alarms, in users and roles if etcd has changed any, and missing records that etcd may have
  /// compacted. A sole voter keeps etcd's results, and the damage, if that may have decided a
  /// write. After damage outside values or a read error, almost any write counts.
  ///
  /// - Parameter revoked: the leases that etcd has revoked, if that is known.
  init(
    _ file: String, _ contents: SnapshotContents, _ backend: Backend, _ revoked: Set<LeaseID>?,
    _ damage: inout LaterEntries.Damage
  ) throws {
    let (reader, view) = (try BoltReader(path: file), try backend.makeReadView())
    defer { withExtendedLifetime(view) {} }
    let scheduled = try view.get(.meta, BackendKey.scheduledCompactRevision)
    let compacted = max(contents.compactRevision, scheduled.flatMap(RevisionKey.parse)?.0.main ?? 0)
    let isAhead = contents.consistentIndex > backend.progress.consistentIndex
    let last = (isAhead ? try view.lastRevision() : contents.lastRevision)?.main ?? 0
    /// Whether both must have this record: both have reached it, and neither has compacted it.
    func isShared(_ table: BackendBucket, _ key: UnsafeRawBufferPointer) -> Bool {
      guard table == .key, let main = RevisionKey.parse(key)?.revision.main else { return false }
      return main > compacted && main <= last
    }
    func isOldTombstone(_ table: BackendBucket, _ key: UnsafeRawBufferPointer) -> Bool {
      guard table == .key, let parsed = RevisionKey.parse(key) else { return false }
      return parsed.isTombstone && parsed.revision.main <= compacted
    }
    let buckets = try reader.buckets(in: reader.root)
    var (unmatchedShared, differs, isReadable) = (0, false, true)
    // They are counted apart, because etcd before 3.5.16 compacts one more revision of them.
    var unmatchedTombstones = 0
    var incomplete: Set<BackendBucket> = []
    var auth: [Bytes: Bytes] = [:]
    var ttls: [LeaseID: Int64] = [:]
    // Users, roles and leases change without a revision.
    for table in [BackendBucket.key, .lease, .auth, .authUsers, .authRoles] {
      var unmatched = 0
      try view.scan(table, reading: .length) { (key, _) throws(BackendError) in
        if isOldTombstone(table, key) { unmatchedTombstones += 1 } else { unmatched += 1 }
        if isShared(table, key) { unmatchedShared += 1 }
        return true
      }
      for (name, bucket) in buckets where name == table.nameBytes {
        try reader.scan(bucket) { key, value in
          let revision = table == .key ? RevisionKey.parse(key)?.revision : nil
          if isShared(table, key) { unmatchedShared -= 1 }
          if table == .auth { auth[Bytes(key)] = Bytes(value) }
          if table == .lease, let lease = try? LeaseRecord(decoding: Bytes(value)) {
            ttls[lease.id] = lease.ttl
          }
          do {
            guard let own = try revision.map(view.record) ?? view.get(table, key) else {
              return true
            }
            if own.compare(value) == 0 {
              if isOldTombstone(table, key) { unmatchedTombstones -= 1 } else { unmatched -= 1 }
            } else if table == .key {
              differs = true
              if let name = Self.keyIfOnlyValuesDiffer(own, value) {
                unmatched -= 1
                damage.differingKeys.append(name)
              } else {
                damage.reach = .structure
              }
            }
          } catch { isReadable = false }
          return true
        }
      }
      if unmatched > 0 { incomplete.insert(table) }
    }
    let unchanged = isAhead ? try Self.unchangedTables(of: view, compacted, auth) : []
    var lacks = !incomplete.isDisjoint(with: unchanged)
    if lacks || unmatchedShared != 0 { damage.reach = .structure }
    if isAhead, let revoked {
      for lease in try Self.leases(in: view) where !revoked.contains(lease.id) {
        // etcd may have raised a short TTL to its own minimum.
        if let ttl = ttls[lease.id], ttl >= lease.ttl, ttl <= LeaseRecord.comparableTTL(lease.ttl) {
          continue
        }
        lacks = true
        if ttls[lease.id] == nil { damage.reach = .structure }
      }
    }
    if damage.reach == .structure, try view.get(.auth, AuthState.enabledKey)?.first == 1 {
      damage.reach = .access
    }
    self =
      if differs || unmatchedShared != 0 {
        .contradicts
      } else if !isReadable {
        .unknown
      } else if lacks {
        .lacks
      } else { incomplete.isEmpty && unmatchedTombstones == 0 ? .contains : .agrees }
    if self <= .lacks, incomplete.contains(.key) {
      do {
        damage.compactedKeys = try Self.keysOfNewestRecords(in: view, missingFrom: reader)
          .sorted { $0.precedes($1) }
      } catch {
        damage.reach = .access
      }
    }
    damage.differingKeys.sort { $0.precedes($1) }
  }

  private static func keysOfNewestRecords(in view: ReadView, missingFrom reader: BoltReader) throws
    -> Set<Bytes>
  {
    var (present, keys) = (Set<Revision>(), Set<Bytes>())
    for (name, bucket) in try reader.buckets(in: reader.root)
    where name == BackendBucket.key.nameBytes {
      try reader.scan(bucket) { key, _ in
        if let revision = RevisionKey.parse(key)?.revision { present.insert(revision) }
        return true
      }
    }
    try view.scanRecords(from: Revision(main: 0), reading: .edges) { revision, _, record in
      guard let fields = try? StoredKeyValue(parsing: record) else { return true }
      let key = Bytes(record[fields.key])
      if present.contains(revision) { keys.remove(key) } else { keys.insert(key) }
      return true
    }
    return keys
  }

  private static func keyIfOnlyValuesDiffer(
    _ one: UnsafeRawBufferPointer, _ other: UnsafeRawBufferPointer
  ) -> Bytes? {
    guard let fields = try? StoredKeyValue(parsing: one),
      fields == (try? StoredKeyValue(parsing: other)),
      one[fields.key].elementsEqual(other[fields.key])
    else { return nil }
    return Bytes(one[fields.key])
  }

  private static func leases(in view: ReadView) throws -> [LeaseRecord] {
    var leases: [LeaseRecord] = []
    try view.scan(.lease) { (_, value) throws(BackendError) in
      if let lease = try? LeaseRecord(decoding: Bytes(value)) { leases.append(lease) }
      return true
    }
    return leases
  }

  /// The tables whose records etcd must still have, given its compaction and its table `auth`.
  private static func unchangedTables(
    of view: ReadView, _ compacted: Int64, _ auth: [Bytes: Bytes]
  ) throws -> [BackendBucket] {
    let finished = try view.get(.meta, BackendKey.finishedCompactRevision)
    let keys: [BackendBucket] =
      compacted == finished.flatMap(RevisionKey.parse)?.0.main ?? 0 ? [.key] : []
    // Every change of access raises this big-endian revision, except for enabling authentication.
    let revision = try view.get(.auth, AuthState.revisionKey).map { Bytes($0) } ?? []
    if revision.lexicographicallyPrecedes(auth[AuthState.revisionKey] ?? []) { return keys }
    let wasEnabled = try view.get(.auth, AuthState.enabledKey)?.first == 1
    return keys + [.authUsers, .authRoles] + (wasEnabled ? [.auth] : [])
  }
}
