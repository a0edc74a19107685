public import ApusBase

/// The backup files that a target holds, as one listing shows them.
public struct Archive {
  public let target: any BackupTarget
  /// Never empty. Ordered by cluster ID, and the histories of one cluster from oldest to newest.
  public let histories: [HistoryFiles]

  public init(listing target: any BackupTarget, observer: any ReplayObserver) throws {
    func folders(in folder: String) throws -> [(path: String, name: String)] {
      try target.list(prefix: folder, recursive: false).folders.map {
        ($0, Path.name(of: String($0.dropLast())))
      }
    }
    var histories: [HistoryFiles] = []
    for folder in try folders(in: "") {
      guard let cluster = ClusterID(folder.name, radix: 16) else { continue }
      for history in try folders(in: folder.path) {
        guard let id = HistoryID(cluster: cluster, name: history.name) else { continue }
        // A cluster may be writing meanwhile. Snapshots are listed first and the log from its end,
        // so that no file is seen without the files that lead to it.
        var listing = HistoryListing()
        listing.add(try target.list(prefix: id.snapshotFolder + "/"))
        let logFolders = try folders(in: id.logFolder + "/")
        observer.begin("listing the files", total: logFolders.count)
        for logFolder in logFolders.reversed() {
          listing.add(try target.list(prefix: logFolder.path))
          observer.advance(1)
        }
        if let files = HistoryFiles(listing) { histories.append(files) }
      }
    }
    guard !histories.isEmpty else {
      throw ReplayError("\(target) holds no backup. Give the URL of the members' --backup-to")
    }
    self.target = target
    self.histories = histories.sorted { $0.id < $1.id }
  }

  /// The histories that `name` selects, at least one.
  ///
  /// - Parameter name: a cluster ID, a history's ID or `newest`, or several of these with slashes.
  ///   Empty selects all.
  public func histories(named name: String) throws(ReplayError) -> [HistoryFiles] {
    let parts = name.lowercased().split(separator: "/")
    let selected = histories.filter { history in
      parts.allSatisfy { part in
        part == history.id.description || ClusterID(part, radix: 16) == history.id.cluster
          || part == "newest" && history.id == newestHistory(of: history.id.cluster)?.id
      }
    }
    guard selected.isEmpty else { return selected }
    throw choice("has no history \(GoText.quote(name))", among: histories)
  }

  /// The one history that `name` selects, or the only one of them that `fits`.
  ///
  /// The newest history is not a safe default: a cluster that lost its data and was founded again
  /// begins a newer, empty one.
  public func history(
    named name: String, where fits: (HistoryFiles) -> Bool
  ) throws(ReplayError) -> HistoryFiles {
    let selected = try histories(named: name)
    let candidates = selected.count == 1 ? selected : selected.filter(fits)
    guard candidates.count != 1 else { return candidates[0] }
    throw choice("has several histories", among: candidates.isEmpty ? selected : candidates)
  }

  /// The history that a running cluster writes to.
  public func newestHistory(of cluster: ClusterID) -> HistoryFiles? {
    histories.last { $0.id.cluster == cluster }
  }

  private func choice(_ problem: String, among histories: [HistoryFiles]) -> ReplayError {
    let lines = histories.map { history in
      let span = history.ranges.first.map { "\($0.first.text) to \(history.end.text)" }
      return "\n  \(history.id.fullName)  \(span ?? "no full snapshot yet")"
    }
    return ReplayError("\(target) \(problem). Select one with --history:\(lines.joined())")
  }
}

extension HistoryID {
  /// The name by which users select a history. It is also the path of its folder.
  public var fullName: String { "\(cluster.paddedHex)/\(self)" }
}
