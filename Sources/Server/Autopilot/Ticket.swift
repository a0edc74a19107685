public import ApusBase

/// What a process that is not a member keeps on disk between two starts.
///
/// The ticket is deleted before Raft starts. So its holder has never voted or acknowledged an entry
/// under the ticket's ID, and may take that ID with an empty log.
public struct Ticket: Codable, Equatable, Sendable {
  /// The process for which ``id`` was chosen; nil until then.
  public var owner: MemberAddress?
  public var id: MemberID = 0
  /// Whether the process has held data or seen a running member. It then never founds a cluster.
  public var knowsCluster = false

  /// The ticket of a process that starts with an empty directory.
  public init() {}
}
