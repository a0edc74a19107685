import ApusBase
import RaftActor

extension HistoryReader {
  /// How long after its start a member is expected to have published its attributes.
  private static let startupTime: ArchiveTime = 60_000

  /// Format 1 gives entries from the WAL the time of the restart, and does not mark them. But a
  /// member publishes its attributes after each start, so a change just before that is suspect.
  ///
  /// - Parameter index: the last entry at `time`, by the recorded times.
  func checkFormat1(after index: LogIndex, at time: ArchiveTime) throws {
    var change: AppliedBatch?
    for name in files.segments(after: index).prefix(3) {
      let segment = try unlessUnusable(.segment(name)) { try target.segment(name) }
      for batch in segment?.batches ?? [] where batch.lastIndex > index {
        if change == nil, batch.entries.contains(where: \.affectsRestore) { change = batch }
        guard let change, batch.time - change.time < Self.startupTime,
          batch.entries.contains(where: \.publishesMember)
        else { continue }
        throw ReplayError(
          "cannot restore \(TimeText.precise(time)): the next changes, up to revision \(batch.revision) "
            + "(\(TimeText.precise(batch.time))), are in format 1 and may carry the time of a restart. "
            + "Find the revision with \"apusutl backup log\", and use --to-revision")
      }
    }
    observer.warn(
      "this part of the backup has format 1, whose times are not proved. Check the revision with "
        + "\"apusutl backup log\"")
  }
}

extension Entry {
  fileprivate var publishesMember: Bool {
    guard kind == .normal, case .legacy(let legacy)? = try? EntryPayload(data) else {
      return request?.kind == .clusterMemberAttributesSet
    }
    if case .memberAttributes? = legacy.target { return true }
    return false
  }
}
