public import ApusBase
public import StoreActor

/// The membership that one member has applied.
public struct ClusterView: Codable, Equatable, Sendable {
  public struct Member: Codable, Equatable, Sendable {
    public var id: MemberID
    /// Empty for a member that was added by hand and has not started yet.
    public var name: String
    public var peerURLs: [String]
    public var isLearner: Bool
    /// Whether it has published its client URLs, or is known to have acknowledged an entry.
    public var hasRun: Bool

    init(_ record: MemberRecord) {
      id = record.id
      name = record.name
      peerURLs = record.peerURLs
      isLearner = record.isLearner
      hasRun = !record.clientURLs.isEmpty
    }

    init(id: MemberID, _ address: MemberAddress, isLearner: Bool) {
      self.init(
        MemberRecord(id: id, peerURLs: address.peerURLs, name: address.name, isLearner: isLearner))
    }

    /// The member as a membership change describes it.
    public var record: MemberRecord {
      MemberRecord(id: id, peerURLs: peerURLs, name: name, isLearner: isLearner)
    }

    /// Whether it votes, or is a learner that Autopilot will promote.
    var isMeantToVote: Bool { !isLearner || ChosenID.asksForVote(id) }

    /// Whether `member add` has prepared this entry for the process at `address`.
    func isReserved(for address: MemberAddress) -> Bool {
      name.isEmpty && !hasRun && peerURLs.sorted() == address.peerURLs
    }
  }

  public var cluster: ClusterID
  /// Ascending by ID.
  public var members: [Member]
  public var removed: [MemberID] = []
  /// See ``Membership/barredNames``.
  public var barredNames: [String] = []

  init(cluster: ClusterID, members: [Member]) {
    self.cluster = cluster
    self.members = members
  }

  public init(cluster: ClusterID, _ membership: Membership) {
    self.init(cluster: cluster, members: membership.members.map(Member.init))
    removed = membership.removed
    barredNames = membership.barredNames ?? []
  }

  public subscript(id id: MemberID) -> Member? { members.first { $0.id == id } }

  public var everAdded: Set<MemberID> { Set(members.map(\.id) + removed) }

  var voters: [Member] { members.filter { !$0.isLearner } }

  /// Whether an operator has removed a member of this name, and has not added this one since.
  func bars(_ address: MemberAddress) -> Bool {
    Membership.bars(for: address.name, at: address.peerURLs).contains(where: barredNames.contains)
  }

  /// The members that cannot stay if a member with this address is added.
  func predecessors(of address: MemberAddress) -> [Member] {
    members.filter {
      $0.name == address.name || $0.peerURLs.contains(where: address.peerURLs.contains)
    }
  }
}
