public import ApusBase
public import ApusCompatibility
public import RaftActor

/// Receives a ``PeerTransport``'s messages and events on behalf of the rest of the member.
///
/// Called on the loop; must not block.
public protocol PeerHost: AnyObject, Sendable {
  /// Delivers the Raft messages of one event loop iteration. The streams' link heartbeats are
  /// omitted.
  func received(_ messages: [Message])
  /// A message to `member` was lost. It is reported again only after that member has sent
  /// something.
  func unreachable(_ member: MemberID)
  /// All streams with that member are closed, and all its addresses refuse connections. Silence
  /// never counts. This is repeated with each refusal; `inactive` lists all unconnected peers.
  func peerGone(_ member: MemberID, inactive: [MemberID])
  /// How sending a snapshot has ended: exactly one call per snapshot message.
  func snapshotSent(to member: MemberID, succeeded: Bool)
  /// A snapshot begins to arrive, and needs disk space.
  func snapshotBegan()
  /// A snapshot message whose file is durable under the given path.
  func snapshotReceived(_ message: Message, path: String)
  /// To be answered with ``PeerTransport/respond(id:status:headers:body:)``.
  func requested(_ request: PeerRequest)
  /// A member has opened a stream, with this release in `X-Server-Version`.
  func peerStated(_ release: Release, _ member: MemberID)
  func peerChanged(_ member: MemberID, isActive: Bool)
  /// Whether proposals or entries wait for the links that a commit needs.
  func linksChanged(areCongested: Bool)
  /// A peer says that this member was removed from the cluster. It says so on every redial.
  func removedFromCluster(accordingTo peer: MemberID)
  /// A process that is not a known member takes this one for one of its peers.
  func called(by sender: PeerMember, isOfOtherCluster: Bool)
}
