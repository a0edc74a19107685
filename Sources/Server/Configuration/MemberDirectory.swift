public import ApusBase

/// The paths in a member's data directory.
public struct MemberDirectory: Sendable {
  /// `--data-dir`.
  public let path: String
  /// `--wal-dir`, if it was given.
  public let walDirectory: String?
  /// Holds everything except a WAL that has its own directory.
  public private(set) var member: String

  /// - Parameter walDirectory: nil or empty for the default.
  public init(_ path: String, walDirectory: String? = nil) {
    self.path = Path.withoutTrailingSlashes(path)
    self.walDirectory = walDirectory.flatMap { $0.isEmpty ? nil : Path.withoutTrailingSlashes($0) }
    member = self.path + "/member"
  }

  /// The directory in which `file` is etcd's database, even if `member` was renamed or copied.
  public init?(withDatabase file: String) {
    let snapshots = Path.directory(of: file)
    guard Path.name(of: file) == "db", Path.name(of: snapshots) == "snap" else { return nil }
    self.init(Path.directory(of: Path.directory(of: snapshots)))
    member = Path.directory(of: snapshots)
  }

  public var wal: String { walDirectory ?? member + "/wal" }
  public var store: String { member + "/store" }
  public var snapshots: String { member + "/snap" }
  /// The store of a member of etcd.
  public var etcdStore: String { snapshots + "/db" }
  /// Exists once it is proved that the member must not use its ID again.
  public var retirementMark: String { member + "/retired" }
  /// Where a restore builds ``member`` before it renames it.
  public var unfinished: String { path + "/restore.tmp" }

  /// Where the peer transport puts the snapshot that a leader sent for this entry.
  public func receivedSnapshot(_ index: LogIndex) -> String {
    Self.receivedSnapshot(index, in: snapshots)
  }

  public static func receivedSnapshot(_ index: LogIndex, in snapshots: String) -> String {
    "\(snapshots)/\(index.paddedHex).snap.db"
  }
}
