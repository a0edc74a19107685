public import ApusBase
public import ApusStorage
public import RaftActor

/// Raises a store's revision beyond those of lost writes, and marks its history as compacted. Clients
/// then read their keys again, instead of taking new writes for ones that they have seen.
///
/// As in etcd, an empty record carries the revision (`modifyLatestRevision` in etcdutl/snapshot).
public struct RevisionBump {
  public struct TooLarge: Error, CustomStringConvertible {
    public let description: String
  }

  /// More than a day of 10,000 writes per second that the store may lack.
  public static let usualAmount: Int64 = 1_000_000_000
  /// Leaves room for more writes than any cluster makes.
  private static let revisionMax = Int64.max - 1 << 60

  public let raised: Revision

  /// - Parameter amount: not negative.
  public init(of newest: Int64, by amount: Int64) throws(TooLarge) {
    guard newest <= Self.revisionMax - amount else {
      throw TooLarge(
        description: "would raise revision \(newest) above \(Self.revisionMax); give a lower number"
      )
    }
    raised = Revision(main: newest + amount)
  }

  public var overrides: SnapshotOverrides {
    var overrides = SnapshotOverrides()
    overrides.set(.key, RevisionKey.bytes(raised), [])
    overrides.set(.meta, BackendKey.scheduledCompactRevision, RevisionKey.bytes(raised))
    return overrides
  }
}

extension StateMachine where Records == DiskRecords {
  /// Applies `entries` in memory, for a member that does not run yet.
  public mutating func replay(_ entries: some Sequence<Entry>) throws {
    var output = ApplyOutput()
    for entry in entries where entry.index > applied {
      try apply(entry, now: .zero, hasSpace: { _ in true }, output: &output)
      for write in output.writes { kv.store.buffers.apply(write) }
      output.removeAll()
    }
  }

  /// Writes all that was applied, and `bump`, in one transaction. The store must be loaded again.
  public consuming func commit(with bump: RevisionBump, to backend: Backend) throws {
    let buffers = kv.store.buffers
    kv.store.append(bump.raised, isTombstone: false, record: [])
    buffers.put(.meta, BackendKey.scheduledCompactRevision, RevisionKey.bytes(bump.raised))
    buffers.put(.meta, BackendKey.lineage, lineage.encoded)
    try buffers.commit(to: backend, at: (applied, appliedTerm))
  }
}
