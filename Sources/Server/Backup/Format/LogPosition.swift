public import ApusBase
public import RaftActor

/// Milliseconds since 1970 in UTC, by the clock of the member that archived an entry.
public typealias ArchiveTime = Int64

/// The state of a cluster after one Raft entry.
public struct LogPosition: Hashable, Sendable {
  public var index: LogIndex
  public var revision: Int64
  /// When the entry was applied.
  public var time: ArchiveTime
  public var mark: EntryMark

  public init(index: LogIndex, revision: Int64, time: ArchiveTime, mark: EntryMark) {
    self.index = index
    self.revision = revision
    self.time = time
    self.mark = mark
  }
}

/// A checksum that shows whether two Raft logs are the same up to an index.
///
/// Index and term show that only within one cluster, and both repeat after a restore. But every
/// request has an ID made of its member and a time, so no other cluster has the same request at the
/// same index. Logs that share a request therefore share all entries before it.
public struct EntryMark: Hashable, Sendable {
  /// The mark of an entry that proves nothing, because another cluster could have it too.
  public static let unknown = EntryMark(rawValue: 0)

  public let rawValue: UInt32

  public init(rawValue: UInt32) { self.rawValue = rawValue }

  /// Whether both marks are known and differ.
  public func contradicts(_ other: EntryMark) -> Bool {
    self != other && self != .unknown && other != .unknown
  }

  /// The mark of the last of `entries`, which follow the entry with this mark.
  public func advanced(over entries: ArraySlice<Entry>) -> EntryMark {
    advanced(over: entries) { $0.checksum }
  }

  func advanced(over entries: ArraySlice<Entry>, checksum: (Entry) -> UInt32) -> EntryMark {
    // Only the last entry with data counts, and the empty entries of new leaders after it.
    let start = entries.lastIndex { !$0.data.isEmpty } ?? entries.startIndex
    return entries[start...].reduce(self) { $0.advanced(over: $1, checksum: checksum($1)) }
  }

  private func advanced(over entry: Entry, checksum: UInt32) -> EntryMark {
    if entry.data.isEmpty ? self == .unknown : entry.foundsCluster { return .unknown }
    let place = entry.index.bigEndianBytes + entry.term.bigEndianBytes
    let start = entry.data.isEmpty ? rawValue : checksum
    return EntryMark(rawValue: max(1, CRC32C.extend(start, place)))
  }
}

extension Entry {
  /// Whether a restored snapshot may depend on this entry. It has members of its own, and no tokens.
  public var affectsRestore: Bool {
    guard let request else { return false }
    return ![.authenticate, .clusterVersionSet, .clusterMemberAttributesSet].contains(request.kind)
  }

  /// Whether this is a membership change that nobody requested. Apus and etcd write those when they
  /// found a cluster, restore one, or run with `--force-new-cluster`.
  var foundsCluster: Bool {
    kind == .configurationChange && (try? ConfChange(decoding: data))?.id == 0
  }
}
