import RaftActor

/// Divides the free disk space between etcd's files and the member, which comes first.
struct ExportSpace {
  private static let segmentBytes = Int64(WriteAheadLog.Options().segmentBytes)

  let storeBytes: Int64
  /// The size of `member/snap/db`, if it exists.
  let databaseBytes: Int64?
  let freeBytes: Int64
  let walFreeBytes: Int64

  /// Whether etcd's files must go. A defragmentation and a snapshot from the leader each need space
  /// for a second store.
  var isNeededByMember: Bool { freeBytes < storeBytes || walFreeBytes < Self.segmentBytes / 4 }

  /// The free space with which an export may begin.
  var bytesForExport: Int64 {
    // Values of 2 to 4 KiB take up to twice their length in etcd's format.
    let largest = 2 * storeBytes
    // A first database frees no older one, and must still leave the member its space.
    guard let databaseBytes else { return largest + storeBytes + Self.segmentBytes }
    let expected = databaseBytes < storeBytes * 3 / 4 ? largest : databaseBytes * 3 / 2
    return min(largest, expected) + Self.segmentBytes
  }
}
