public import ApusBase

/// Why a file of an archive cannot be used.
public enum ArchiveError: Error, Equatable, Sendable, CustomStringConvertible {
  case damaged(path: String, reason: String)
  case newerFormat(path: String, format: UInt32)
  /// The file is intact, but its entries are not those of the files before it.
  case diverges(path: String, index: LogIndex)

  public var path: String {
    switch self {
    case .damaged(let path, _), .newerFormat(let path, _), .diverges(let path, _): path
    }
  }

  public var description: String {
    switch self {
    case .damaged(let path, let reason): "\(path) is damaged: \(reason)"
    case .newerFormat(let path, let format):
      "\(path) has backup format \(format), but this release reads formats up to "
        + "\(ArchiveHeader.format). Use a newer release"
    case .diverges(let path, let index):
      "\(path) disagrees with the files before it about Raft entry \(index). "
        + "Did two copies of one cluster write to this target?"
    }
  }
}
