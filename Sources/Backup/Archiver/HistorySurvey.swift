public import ApusBase

/// What a member needs to know to continue a history. Finding it takes three listings, however many
/// segments the history has.
public struct HistorySurvey: Sendable {
  let id: HistoryID
  /// Oldest first.
  let snapshots: [SnapshotName]
  let folders: [LogFolder]
  /// The segments of the last folder that has any, in the order of their last entries.
  let tail: [SegmentName]
  /// Where the archived log ends. A snapshot can be slightly ahead of it.
  let end: LogPosition
}

extension BackupTarget {
  /// The histories of a cluster that have files, oldest first.
  ///
  /// - Parameter oldest: histories before this one are skipped.
  public func survey(
    cluster: ClusterID, from oldest: HistoryID? = nil
  ) throws(TargetError) -> [HistorySurvey] {
    let ids = try folderNames(in: cluster.paddedHex).compactMap {
      HistoryID(cluster: cluster, name: $0)
    }
    var histories: [HistorySurvey] = []
    for id in ids.sorted() where id >= oldest ?? id {
      if let history = try survey(id) { histories.append(history) }
    }
    return histories
  }

  func segments(in folder: LogFolder) throws(TargetError) -> [SegmentName] {
    try files(in: folder.path).compactMap { if case .segment(let name) = $0 { name } else { nil } }
      .sorted(by: SegmentName.endsBefore)
  }

  private func survey(_ id: HistoryID) throws(TargetError) -> HistorySurvey? {
    let folders = try folderNames(in: id.logFolder)
      .compactMap { LogFolder(history: id, name: $0) }
      .sorted { ($0.first, $0.since) < ($1.first, $1.since) }
    var tail: [SegmentName] = []
    for folder in folders.reversed() where tail.isEmpty { tail = try segments(in: folder) }
    let snapshots = try files(in: id.snapshotFolder)
      .compactMap { if case .snapshot(let name) = $0 { name } else { nil } }
      .sorted(by: SnapshotName.precedes)
    guard let end = tail.last?.last ?? snapshots.last?.position else { return nil }
    return HistorySurvey(id: id, snapshots: snapshots, folders: folders, tail: tail, end: end)
  }

  private func files(in folder: String) throws(TargetError) -> [ArchiveName] {
    try list(prefix: folder + "/", recursive: false).objects.compactMap {
      ArchiveName(path: $0.name)
    }
  }

  private func folderNames(in folder: String) throws(TargetError) -> [Substring] {
    try list(prefix: folder + "/", recursive: false).folders.compactMap {
      $0.split(separator: "/").last
    }
  }
}
