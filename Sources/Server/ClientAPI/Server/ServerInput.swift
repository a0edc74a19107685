public import ApusBase
import ApusHTTP
public import ApusStorage
public import RaftActor
public import StoreActor

/// What reaches the client server from the rest of the member.
public enum ServerInput: Sendable {
  case replies(StoreReplies)
  case watch([WatchDelivery])
  case pieces(AnswerPieces)
  case reads([RaftCore.ReadState])
  case softState(RaftCore.SoftState)
  case proposalsDropped([UInt64], RaftCore.DropReason)
  case proposalsReturned([UInt64])
  case proposalsResumed(id: UInt64)
  /// A write is applied, but its deferred ranges may take arbitrarily long.
  case deferred(id: UInt64)
  case exported(id: UInt64, Result<SnapshotSource, BackendError>)
  case chunks(id: UInt64, [Bytes], isLast: Bool)
  /// See ``WorkerResults``.
  case workerFinished(id: UInt64)
  case peerResponse(id: UInt64, status: Int?, body: Bytes)
  /// A read that another member asks for.
  case forwarded(ForwardedRead)
  /// A batch of keepalives that a follower forwards; see ``LeaseForwarding``.
  case renewals(request: UInt64, [LeaseID])
  /// The promotion of a learner that another member asks the leader for.
  case promote(request: UInt64, MemberID)
  /// A change that automatic membership has checked against the state at this index.
  indirect case changeMembership(ConfChange, checkedAt: LogIndex)
  /// A client's call that another member relays to this one.
  case relayed(RelayedCall)
  case linkChanged(MemberID, isActive: Bool)
  case linksCongested(Bool)
  /// The NOSPACE alarm was raised, or could not be.
  case spaceAlarmSettled
  /// Whether the cluster has a member of etcd 3.5.0 to 3.5.2, which numbers auth tokens
  /// differently.
  case tokensCountFromEntry(Bool)
  /// Whether every member is known to run Apus.
  case allMembersRunApus(Bool)
  case propose(
    InternalRequestEnvelope.Kind, Bytes, @Sendable (StoreReply.Outcome) -> Void)
  /// A change of users or roles that the member makes by itself.
  case proposeAsRoot(InternalRequestEnvelope.Kind, Bytes, @Sendable (StoreReply.Outcome) -> Void)
  case proposeWithLegacy(
    InternalRequestEnvelope.Kind, Bytes, LegacyRequest, @Sendable (StoreReply.Outcome) -> Void)
  /// A read for the member itself.
  case read(StoreRead.Kind, linearizable: Bool, @Sendable (StoreReply.Outcome) -> Void)
  /// One heartbeat interval has passed.
  case tick
  /// Makes the server read the member's status again, and look at its membership changes.
  case wake
  /// The member has joined: start to serve.
  case serve
  case shutdown
}

/// A read on behalf of another member.
public struct ForwardedRead: Sendable {
  public var request: UInt64
  public var read: StoreRead.Kind
  public var demand: Demand

  public init(request: UInt64, read: StoreRead.Kind, demand: Demand) {
    self.request = request
    self.read = read
    self.demand = demand
  }

  public enum Demand: Sendable {
    /// Only a leader may answer: leases.
    case leadership
    case linearizability
    /// The read is served from this member's current state.
    case nothing
  }
}
