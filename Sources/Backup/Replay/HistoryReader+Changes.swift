public import ApusBase
import RaftActor
import StoreActor

/// One change of one key, without its value.
public struct KeyChange: Equatable, Sendable {
  public enum Operation: Equatable, Sendable {
    case put
    case delete
    /// The key was deleted because its lease expired or was revoked. Both are the same Raft entry.
    case leaseEnd(LeaseID)
  }

  public let time: ArchiveTime
  public let revision: Int64
  /// Empty if the request was not authenticated.
  public let user: Bytes
  public let operation: Operation
  public let key: Bytes
}

extension HistoryReader {
  /// Passes the changes of keys to `body`, oldest first, one segment at a time.
  ///
  /// The entries are applied, because a request alone does not say which branch a transaction took,
  /// which keys a range or a lease had, or whether the request failed.
  /// - Returns: false if changes within `times` may be missing. The observer was warned of each gap.
  public func readChanges(
    prefix: Bytes, times: ClosedRange<ArchiveTime>, _ body: ([KeyChange]) -> Void
  ) throws -> Bool {
    var isComplete = true
    var reached: LogPosition?
    var changes: [KeyChange] = []
    while let snapshot = try nextSnapshot(after: reached, since: times.lowerBound) {
      guard let restored = try load(snapshot) else { continue }
      if reached == nil, snapshot.position.time >= times.lowerBound {
        // The beginning of the backup is worth a warning only if earlier changes were asked for.
        isComplete = files.discarded.isEmpty
        if !isComplete || times.lowerBound > 0 {
          observer.warn(
            "changes up to \(snapshot.position.text) are not shown: the backup begins there")
        }
      }
      let store = restored.replay.store
      let hasStopped = try advance(restored, to: .time(times.upperBound)) { entry, time in
        if time >= times.lowerBound { store.report(entry, at: time, prefix: prefix, to: &changes) }
      } didReplay: { _ in
        if !changes.isEmpty { body(changes) }
        changes.removeAll()
      }
      reached = restored.position
      guard !hasStopped, let range = files.range(containing: restored.position.index),
        let gap = files.gap(after: range), gap.after.time <= times.upperBound
      else { break }
      guard gap.before?.time ?? .max >= times.lowerBound else { continue }
      let end = gap.before.map { " up to \($0.text)" } ?? ""
      observer.warn("changes after \(gap.after.text)\(end) are not shown: \(gap.cause)")
      isComplete = false
    }
    return isComplete
  }

  /// The last snapshot before `since` at the start, and then the first one of each later range.
  private func nextSnapshot(after reached: LogPosition?, since: ArchiveTime) throws -> SnapshotName?
  {
    let snapshots = files.ranges.flatMap(\.snapshots)
    if let reached { return snapshots.first { $0.position.index > reached.index } }
    guard let first = snapshots.first else {
      throw ReplayError("cannot show changes: the history has no usable full snapshot")
    }
    return snapshots.last { $0.position.time < since } ?? first
  }
}

extension OfflineStore {
  /// Appends what `entry`, the last one applied, did to keys with the prefix.
  fileprivate func report(
    _ entry: Entry, at time: ArchiveTime, prefix: Bytes, to found: inout [KeyChange]
  ) {
    lazy var user = entry.request?.username ?? []
    for change in changes where change.key.starts(with: prefix) {
      let operation: KeyChange.Operation =
        change.kind == .put ? .put : revokedLease.map { .leaseEnd($0) } ?? .delete
      found.append(
        KeyChange(
          time: time, revision: change.revision.main, user: user, operation: operation,
          key: change.key))
    }
  }
}
