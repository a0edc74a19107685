public import ApusBase
public import ApusStorage
public import RaftActor
public import StoreActor

/// The entries that a stopped member's WAL holds and its store has not applied. The commit index on
/// a disk lags behind the acknowledged writes, so those beyond it are included.
public struct UnappliedEntries {
  public private(set) var entries: [Entry] = []
  /// Nil unless some of them are not known to be committed.
  public private(set) var warning: String?
  /// Why the member may have had later entries: its WAL could not be used, or not to its end.
  public private(set) var problem: String?

  /// Reads the WAL as far as it is readable and continues the store. Writes nothing.
  public init(walDirectory: String, after backend: Backend) {
    do { try read(WALReader(directory: walDirectory), backend) } catch {
      problem = problem ?? "\(error)"
    }
  }

  private mutating func read(_ reader: WALReader, _ backend: Backend) throws {
    let store = try Survey.Store(backend)
    let recovered = try recover(reader, store)
    switch Pairing(store, Survey.WAL(recovered)) {
    case .together: break
    case .gap:
      problem = problem ?? "the WAL begins after entry \(recovered.snapshot.index)"
      return
    case .storeAhead:
      problem = problem ?? "the end of the WAL is missing, because it lacks the store's last entry"
      return
    case .foreign(let reason):
      problem = problem ?? "the WAL does not belong to the store: \(reason)"
      return
    }
    entries = recovered.entries.filter { $0.index > store.index }
    let membership = try StoreLoader.membership(backend: backend, position: recovered.snapshot)
    let commit = recovered.lastCommitted(after: store.index, membership)
    guard case let count = entries.count(where: { $0.index > commit }), count > 0 else { return }
    warning =
      "Warning: the last \(count) of the WAL's entries are included, but not known to be committed. "
      + "If the cluster ran on without this member, it may have discarded them, so use another member"
  }

  private mutating func recover(
    _ reader: WALReader, _ store: Survey.Store
  ) throws(WALError) -> WALRecovered {
    do throws(WALError) { return try reader.recover(from: store.index) } catch {
      problem = error.description
    }
    // Only the synced mark may have contradicted the segments.
    if let copy = try? reader.recover(from: store.index, isCopy: true) { return copy }
    return try reader.readablePrefix(after: store.index, term: store.term)
  }
}

extension WALRecovered {
  /// The last entry that is known to be committed.
  ///
  /// The stored commit index lags, because it is not synced before a write is acknowledged. But a sole
  /// voter is its own quorum, so its entries are committed up to the next membership change.
  /// - Parameter membership: as of `applied`.
  public func lastCommitted(after applied: LogIndex, _ membership: Membership) -> LogIndex {
    let commit = max(hardState.commit, applied)
    var membership = membership
    for entry in entries
    where entry.kind == .configurationChange && entry.index > applied && entry.index <= commit {
      membership.follow(entry, maxLearners: .max)
    }
    guard membership.confState.voters == [metadata.nodeID] else { return commit }
    let change = entries.first { $0.index > commit && $0.kind == .configurationChange }
    return max(commit, change?.index ?? lastIndex)
  }
}
