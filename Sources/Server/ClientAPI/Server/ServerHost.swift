public import ApusActors
public import ApusBase
public import ApusHTTP
public import RaftActor
public import StoreActor

/// The rest of the member, as its client server sees it. Any thread may call it.
public protocol ServerHost: Sendable {
  var raft: Inbox<RaftInput> { get }
  var store: Inbox<StoreInput> { get }
  /// Makes snapshot files piece by piece; answers with ``ServerInput/chunks(id:_:isLast:)``.
  var streamer: Inbox<StreamerInput> { get }
  var raftStatus: RaftCore.Status { get }
  var storeStatus: StoreStatus { get }
  var leases: SharedLeases { get }
  var quotas: SharedQuotas { get }
  var load: SharedLoad { get }
  var now: Instant { get }
  /// In seconds. The ID of a new member is derived from it.
  var unixTime: Int64 { get }

  /// Posts to the peer port of another member, which answers with ``ServerInput/peerResponse(id:status:body:)``.
  func post(id: UInt64, to member: MemberID, path: String, body: Bytes, headers: [HTTPField])
  /// Answers what another member has asked.
  func answerPeer(_ request: UInt64, _ outcome: StoreReply.Outcome)
  /// This member's quota does not allow a request; ``ServerInput/spaceAlarmSettled`` follows.
  func quotaExceeded()
  /// Runs slow work on another thread, in order, so that it does not block the server.
  func runAside(_ thread: SideThread, _ work: @escaping @Sendable () -> Void)
  /// The server is shutting down, and its last connection is gone.
  func connectionsEnded(of server: Int)
}

/// A thread for slow work. Metrics have their own, because they matter most while the member is
/// busy.
public enum SideThread: Sendable {
  case json
  case metrics
}
