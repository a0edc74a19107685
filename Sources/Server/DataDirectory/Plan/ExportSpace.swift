import ApusBase
public import ApusConfiguration
import RaftActor

/// Divides the free disk space between etcd's files and the member, which comes first.
public struct ExportSpace: Sendable {
  private static let segmentBytes = Int64(WriteAheadLog.Options().segmentBytes)
  private static let reserveBytes = segmentBytes / 4

  private let storeBytes: Int64
  public let freeBytes: Int64
  public let walFreeBytes: Int64

  public init(_ layout: MemberDirectory, storeBytes: Int64) {
    self.storeBytes = storeBytes
    freeBytes = Directory.freeBytes(at: layout.snapshots) ?? .max
    walFreeBytes = Directory.freeBytes(at: layout.wal) ?? .max
  }

  /// Either format wastes about an eighth at most.
  static func bytes(forCopyOf bytes: Int64) -> Int64 { bytes + bytes / 8 + reserveBytes }

  /// For the store with its own reserve, and for its first export beside etcd's file.
  static func bytes(forTakeoverOf bytes: Int64) -> Int64 {
    2 * Self.bytes(forCopyOf: bytes) + bytes / 8 + 2 * reserveBytes
  }

  /// Whether etcd's files must go, because the member's next writes might not fit otherwise.
  public var isNeededByMember: Bool {
    freeBytes < min(storeBytes, Self.segmentBytes + Self.reserveBytes)
      || walFreeBytes < Self.reserveBytes
  }

  /// A defragmentation, a snapshot from the leader and one for the backup each need that much.
  public var fitsSecondStore: Bool { freeBytes >= storeBytes }

  /// A first database frees no older one, and must still leave the member its space.
  public func bytesForExport(hasDatabase: Bool) -> Int64 {
    Self.bytes(forCopyOf: storeBytes) + (hasDatabase ? 0 : storeBytes)
  }
}
