public import ApusBase

/// Identifies one line of Raft entries in an archive, like a timeline in PostgreSQL.
///
/// The cluster ID alone cannot do that, because it repeats when a cluster is restored, forced or
/// founded again.
public struct HistoryID: Hashable, Comparable, Sendable, CustomStringConvertible {
  public let cluster: ClusterID
  /// One more than the highest number that the archive had for this cluster. It orders histories
  /// without a clock.
  public let number: UInt32
  /// Separates histories that were begun at the same time.
  public let nonce: UInt32

  public init(cluster: ClusterID, number: UInt32, nonce: UInt32) {
    self.cluster = cluster
    self.number = number
    self.nonce = nonce
  }

  /// Returns nil unless `name` is the ``description`` of a history.
  public init?(cluster: ClusterID, name: some StringProtocol) {
    let parts = name.split(separator: "-")
    guard parts.count == 2, let number = UInt32(parts[0]), let nonce = UInt32(parts[1], radix: 16)
    else { return nil }
    self.init(cluster: cluster, number: number, nonce: nonce)
    guard description == name else { return nil }
  }

  /// The name of the history's folder, such as `0001-9f86d081`.
  public var description: String {
    NumberText.padded(number, 4) + "-" + NumberText.padded(nonce, 8, radix: 16)
  }

  var snapshotFolder: String { "\(cluster.paddedHex)/\(self)/snapshots" }
  var logFolder: String { "\(cluster.paddedHex)/\(self)/log" }

  public static func < (left: Self, right: Self) -> Bool {
    (left.cluster, left.number, left.nonce) < (right.cluster, right.number, right.nonce)
  }
}
