public import ApusBase
public import ApusConfiguration

/// The entries up to `index` hold every write that the cluster had acknowledged at `time`.
///
/// Raft entries carry no time, so a permanent learner records this for `apusutl recover`.
public struct SyncPoint: Codable, Equatable, Sendable {
  public let index: LogIndex
  /// Unix seconds, by the learner's clock.
  public let time: Int64

  public init(index: LogIndex, time: Int64) {
    self.index = index
    self.time = time
  }
}

extension MemberDirectory {
  public var syncPoint: StateFile<SyncPoint> { StateFile(member + "/sync-point") }
}
