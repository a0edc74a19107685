public import ApusBase

/// A decision of the ``LeadershipPolicy``.
public struct LeadershipMove: Equatable, Sendable {
  /// In descending order of urgency. The raw values are for the server log.
  enum Reason: String, CaseIterable, Sendable {
    case departure = "this member stops or is removed"
    case stalledWAL = "the WAL's disk completes no write"
    case stalledStore = "the store's disk completes no write"
    case damage = "damaged data"
    case fullDisk = "full disk"
    case leaving = "this member is named in --leaving-members"
    case slowWAL = "the WAL's disk does not keep up"
    case slowness = "this member waits for the CPU or the network"
    case priority = "--leader-priority"
    case distance = "the successor is nearer to a quorum"
  }

  public var successor: MemberID
  var reason: Reason
}
