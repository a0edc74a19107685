public import ApusBase

/// The state at which a replay stops.
public enum RestorePoint: Equatable, Sendable, CustomStringConvertible {
  /// After the newest archived entry.
  case end
  /// Just before the next revision. Leases, users and roles change without a new revision, so they
  /// are as they were at the last moment of this one.
  case revision(Int64)
  /// After the entries that were applied at or before this time.
  case time(ArchiveTime)
  /// After this Raft entry.
  case index(LogIndex)

  public var description: String {
    switch self {
    case .end: "the end of the backup"
    case .revision(let revision): "revision \(revision)"
    case .time(let time): TimeText.precise(time)
    case .index(let index): "Raft entry \(index)"
    }
  }

  /// Whether `position` comes after this point.
  func precedes(_ position: LogPosition) -> Bool {
    switch self {
    case .end: false
    case .revision(let revision): revision < position.revision
    case .time(let time): time < position.time
    case .index(let index): index < position.index
    }
  }

  /// Whether this point comes after `position`.
  public func follows(_ position: LogPosition) -> Bool {
    switch self {
    case .end: true
    case .revision(let revision): revision > position.revision
    case .time(let time): time > position.time
    case .index(let index): index > position.index
    }
  }
}

extension LogPosition {
  /// For messages: `revision 12 (2026-03-01T14:30:00.250Z)`.
  public var text: String { "revision \(revision) (\(TimeText.precise(time)))" }
}

/// Why a backup cannot give what was asked of it.
public struct ReplayError: Error, Equatable, CustomStringConvertible {
  public let description: String

  init(_ description: String) { self.description = description }
}
