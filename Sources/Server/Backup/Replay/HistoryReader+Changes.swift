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
    let doubts = files.uncertainTimes.filter { $0.cause == .late || $0.cause == .clock }
    var isComplete = warn(of: doubts, within: times)
    // After a wrong clock the times are out of order, so any part of the log may have matches.
    let searched = doubts.contains { $0.cause == .clock } ? 0 ... .max : times
    var reached: LogPosition?
    var changes: [KeyChange] = []
    while let snapshot = try nextSnapshot(after: reached, since: searched.lowerBound) {
      guard let restored = try load(snapshot) else { continue }
      if reached == nil, snapshot.position.time >= times.lowerBound {
        // The beginning of the backup is worth a warning only if earlier changes were asked for.
        if !files.discarded.isEmpty { isComplete = false }
        if !files.discarded.isEmpty || times.lowerBound > 0 {
          observer.warn(
            "changes up to \(snapshot.position.text) are not shown: the backup begins there")
        }
      }
      let store = restored.replay.store
      let hasStopped = try advance(restored, to: .time(searched.upperBound)) { entry, time in
        if times.contains(time) { store.report(entry, at: time, prefix: prefix, to: &changes) }
      } didReplay: { _ in
        if !changes.isEmpty { body(changes) }
        changes.removeAll()
      }
      reached = restored.position
      if hasStopped { break }
      guard let range = files.range(containing: restored.position.index) else {
        observer.warn("some changes after \(restored.position.text) expired while they were read")
        isComplete = false
        continue
      }
      guard let gap = files.gap(after: range), gap.after.time <= searched.upperBound
      else { break }
      guard gap.before?.time ?? .max >= searched.lowerBound else { continue }
      let end = gap.before.map { " up to \($0.text)" } ?? ""
      observer.warn("changes after \(gap.after.text)\(end) are not shown: \(gap.cause)")
      isComplete = false
    }
    return isComplete
  }

  /// Returns false if a change within `times` may carry a time outside of them.
  private func warn(of doubts: [Timeline.Doubt], within times: ClosedRange<ArchiveTime>) -> Bool {
    let relevant = doubts.filter { $0.overlaps(times.lowerBound, times.upperBound) }
    for doubt in relevant { observer.warn("the times are not reliable \(doubt.text)") }
    return times == 0 ... .max
      || relevant.allSatisfy { $0.cause == .late && $0.to ?? .max <= times.upperBound }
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
