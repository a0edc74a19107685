public import ApusBase

/// The token and the peer URLs with which a cluster runs, or is about to be founded.
///
/// A cluster's ID does not show them if it is random, or if the members have changed since the
/// founding. So each writer leaves a file for its own URLs in its cluster's folder.
public struct Origin: Sendable {
  private let names: [String]

  public init(token: String, peerURLs: [String]) {
    names = peerURLs.map {
      "origin-\(Digest.hex(Digest.sha256(Bytes("\($0) \(token)".utf8)).prefix(8))).info"
    }
  }

  /// A history with files of a cluster that has this token and one of these URLs, or else this ID.
  public func history(orOf id: ClusterID?, in target: any BackupTarget) throws(TargetError)
    -> HistoryID?
  {
    for cluster in try target.clusters() {
      if cluster != id, try missingPaths(of: cluster, in: target).count == names.count { continue }
      for history in try target.histories(of: cluster).reversed() {
        if try HistorySurvey(history, in: target) != nil { return history }
      }
    }
    return nil
  }

  /// It writes no file again, which a bucket with a lock might refuse.
  func record(for cluster: ClusterID, in target: any BackupTarget) throws(TargetError) {
    let text = "This file keeps members with empty disks from founding this cluster again.\n"
    for path in try missingPaths(of: cluster, in: target) {
      try target.store(Bytes(text.utf8), as: path)
    }
  }

  private func missingPaths(of cluster: ClusterID, in target: any BackupTarget) throws(TargetError)
    -> [String]
  {
    let folder = cluster.paddedHex + "/"
    let present = try target.list(prefix: folder, recursive: false).objects.map(\.name)
    return names.map { folder + $0 }.filter { !present.contains($0) }
  }
}
