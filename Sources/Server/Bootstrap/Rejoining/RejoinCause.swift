package import ApusBase
package import RaftActor

/// What a start finds in the data directory.
package enum DirectoryState: Sendable {
  case empty
  /// A store and its WAL.
  case whole(owner: MemberID, HardState, lastIndex: LogIndex)
  /// Files are damaged or missing. A volume that is not mounted yet looks the same.
  case incomplete(reason: String)
}

/// Why a member does not run on the files in its directory.
///
/// It is derived again at every start, because the facts may change: a volume is mounted, or the peer
/// that has reported the member's removal is stopped.
package struct RejoinCause: Codable, Equatable, Sendable {
  package let reason: String
  /// Whether the rejoin counts as a repair.
  package let isDamage: Bool

  package init(_ reason: String, isDamage: Bool = false) {
    self.reason = reason
    self.isDamage = isDamage
  }

  package static let removed = RejoinCause("the member was removed")
  package static let lostEntries = RejoinCause(
    "the WAL lacks entries that this member has acknowledged")

  static func earlierRun(of member: MemberID) -> RejoinCause {
    RejoinCause(
      "member \(member.hex) has already been bootstrapped: the running cluster knows it, but its data "
        + "directory is empty or freshly restored. Put its data back, or replace it (member remove, "
        + "member add). To restore a snapshot, stop all members first and restore it for each")
  }

  static func foundedBeside(_ cluster: ClusterID) -> RejoinCause {
    RejoinCause(
      "it has founded a cluster although cluster \(cluster.hex) has a member with its name and peer "
        + "URLs; --initial-cluster is incomplete")
  }

  /// Returns nil if the directory is empty, or if the member may run on it.
  ///
  /// - Parameter observed: what the member found out just before it restarted itself.
  init?(_ state: DirectoryState, observed: RejoinCause?, retirement: Retirement?) {
    switch state {
    case .empty: return nil
    case .incomplete(let reason): self.init(reason, isDamage: true)
    case .whole(let owner, let hardState, let lastIndex):
      if let observed {
        self = observed
      } else if let retirement, retirement.member == owner, lastIndex < retirement.lostEntry ?? .max
      {
        self = retirement.lostEntry == nil ? .removed : .lostEntries
      } else if hardState.commit == 0, hardState.vote == 0 {
        // The member knows no peer, so it would never learn that the cluster has removed it.
        self.init("the member was stopped before it had received any data")
      } else {
        return nil
      }
    }
  }
}

/// The proof that a member must not vote with these files. It is stored, because the peer that gave
/// it may not be there to repeat it.
package struct Retirement: Codable, Equatable, Sendable {
  let member: MemberID
  /// An entry that the member has acknowledged. The proof does not apply to a WAL that has it. Nil if
  /// a leader that holds all of the member's writes has removed it.
  let lostEntry: LogIndex?

  package init(member: MemberID, lostEntry: LogIndex?) {
    self.member = member
    self.lostEntry = lostEntry
  }
}
