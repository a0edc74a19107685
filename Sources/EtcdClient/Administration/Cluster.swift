// Members of the cluster.

import EtcdAPI

extension EtcdClient {
  /// The calls that manage the cluster's membership.
  public var cluster: Cluster { Cluster(client: self) }

  /// The calls that manage the cluster's membership. See ``EtcdClient/cluster``.
  public struct Cluster: Sendable {
    fileprivate let client: EtcdClient

    /// Returns all members, with a linearizable read.
    public func members() async throws(EtcdClientError) -> [Member] {
      try await client.memberList().members.map { Member($0) }
    }

    /// Adds a member. Start its process afterwards, with `--initial-cluster-state existing`.
    ///
    /// - Parameters:
    ///   - peerURLs: The URLs at which the other members reach it.
    ///   - isLearner: Whether it joins without a vote, until you call ``promote(_:)``.
    /// - Returns: The new member, and the full member list for its `--initial-cluster`.
    public func add(
      peerURLs: [String], isLearner: Bool = false
    ) async throws(EtcdClientError) -> (added: Member, members: [Member]) {
      var request = Etcdserverpb_MemberAddRequest()
      request.peerUrls = peerURLs
      request.isLearner = isLearner
      let response = try await client.memberAdd(request)
      return (Member(response.member), response.members.map { Member($0) })
    }

    /// Promotes a learner to a voting member. This fails until the learner has caught up.
    public func promote(_ member: Member.ID) async throws(EtcdClientError) {
      var request = Etcdserverpb_MemberPromoteRequest()
      request.id = member
      _ = try await client.memberPromote(request)
    }

    /// Changes a member's peer URLs. Call this before you move the member.
    public func update(
      _ member: Member.ID, peerURLs: [String]
    ) async throws(EtcdClientError) {
      var request = Etcdserverpb_MemberUpdateRequest()
      request.id = member
      request.peerUrls = peerURLs
      _ = try await client.memberUpdate(request)
    }

    /// Removes a member from the cluster. Its process then exits.
    public func remove(_ member: Member.ID) async throws(EtcdClientError) {
      var request = Etcdserverpb_MemberRemoveRequest()
      request.id = member
      _ = try await client.memberRemove(request)
    }
  }

  /// A member of the cluster.
  public struct Member: Identifiable, Hashable, Sendable {
    /// The member's ID.
    public let id: UInt64
    /// The member's name. It is empty until the member has started for the first time.
    public let name: String
    /// The URLs at which other members reach it.
    public let peerURLs: [String]
    /// The URLs at which clients reach it. They are empty until it has started for the first time.
    public let clientURLs: [String]
    /// Whether the member is a learner, which has no vote.
    public let isLearner: Bool

    init(_ message: Etcdserverpb_Member) {
      id = message.id
      name = message.name
      peerURLs = message.peerUrls
      clientURLs = message.clientUrls
      isLearner = message.isLearner
    }
  }
}
