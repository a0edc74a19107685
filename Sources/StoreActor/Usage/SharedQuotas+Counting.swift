import ApusBase
import ApusStorage
import ApusUsage

/// Keeps the quotas and their use in step with the store. Only the store's thread calls these.
extension SharedQuotas {
  /// Reads all definitions and counts their use, at the start and after a snapshot.
  func load(from kv: KeyValueMachine<some RecordStore>, now: Instant) {
    var accounts: [QuotaAccount] = []
    _ = kv.index.scan(KeyBounds(.quotaDefinitions), at: .max, visitsMax: .max) { visible in
      if let limits = Self.limits(in: kv.store.copy(at: visible.mark.revision)) {
        let prefix = Bytes(visible.key.dropFirst(QuotaLimits.keyPrefix.count))
        accounts.append(Self.count(prefix, limits, in: kv.index, now: now))
      }
      return true
    }
    table = QuotaTable(accounts)
  }

  func areAffected(by changes: [Change]) -> Bool {
    !isEmpty || changes.indices.contains { changes[$0].key.definesQuota }
  }

  /// Takes the changes of the index's newest revision.
  func apply(_ changes: [Change], index: KeyIndex, now: Instant) {
    let table = table
    var sums = QuotaCharges()
    for change in changes {
      let positions = table.positions(covering: change.key)
      guard !positions.isEmpty else { continue }
      let old = index.bytesReplaced(of: change.key, at: change.revision)
      var charge = QuotaCharge()
      charge.written = change.kind == .put ? change.keyValue.count : 0
      charge.keys = (change.kind == .put ? 1 : 0) - (old == nil ? 0 : 1)
      charge.bytes = charge.written - (old ?? 0)
      for position in positions { sums.merge(charge, at: position, by: +) }
    }
    for (position, sum) in sums.entries {
      table.accounts[position].change { $0.applied(sum, now: now) }
    }
    // Last, because the count of a new quota includes this revision.
    let definitions = changes.filter { $0.key.definesQuota }
    if !definitions.isEmpty { define(definitions, index: index, now: now) }
  }

  private func define(_ changes: [Change], index: KeyIndex, now: Instant) {
    let old = table
    // Nil stands for a quota that has been removed.
    var changed: [Bytes: QuotaAccount?] = [:]
    for change in changes {
      let prefix = Bytes(change.key.dropFirst(QuotaLimits.keyPrefix.count))
      let limits = Self.limits(in: change.keyValue)
      if let limits, let account = changed[prefix, default: old[prefix]] {
        account.change { $0.limits = limits }
      } else {
        changed[prefix] = .some(limits.map { Self.count(prefix, $0, in: index, now: now) })
      }
    }
    let kept = old.accounts.filter { !changed.keys.contains($0.prefix) }
    table = QuotaTable(kept + changed.values.compactMap(\.self))
  }

  /// Nil for a deletion, and for a value that is damaged or was not checked by an Apus member.
  private static func limits(in record: Bytes) -> QuotaLimits? {
    let fields = record.withUnsafeBytes { try? StoredKeyValue(parsing: $0) }
    return fields.flatMap { QuotaLimits(value: record[$0.value]) }
  }

  private static func count(
    _ prefix: Bytes, _ limits: QuotaLimits, in index: KeyIndex, now: Instant
  ) -> QuotaAccount {
    var (keys, bytes) = (0, 0)
    _ = index.scanEntries(KeyBounds(KeyRange(prefix: prefix)), visits: .max) { key, entry in
      guard entry.isLive, !key.definesQuota else { return }
      keys += 1
      bytes += Int(entry.recordBytes)
    }
    return QuotaAccount(
      prefix: prefix, QuotaBalance(limits: limits, keys: keys, bytes: bytes, now: now))
  }
}
