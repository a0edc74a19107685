public import ApusBase
import ApusHTTP
public import ApusStorage
public import RaftActor
public import StoreActor

/// What reaches the client server from the rest of the member.
public enum ServerInput: Sendable {
  case replies(StoreReplies)
  case watch([StreamDelivery])
  case part(id: UInt64, message: Bytes)
  case pieces(AnswerPieces)
  case reads([RaftCore.ReadState])
  case softState(RaftCore.SoftState)
  case proposalsDropped([UInt64], RaftCore.DropReason)
  case proposalsLost([LostProposal])
  /// A write is applied, what it reads takes as long as it takes.
  case deferred(id: UInt64)
  case exported(id: UInt64, Result<SnapshotSource, BackendError>)
  case chunks(id: UInt64, [Bytes], isLast: Bool)
  /// An answer's JSON, written on another thread; nil if it has none.
  case encodedJSON(id: UInt64, Bytes?)
  /// A request's protobuf form, decoded from JSON on another thread.
  indirect case decodedJSON(id: UInt64, Result<Bytes, JSONFailure>)
  /// Written on another thread.
  indirect case rendered(id: UInt64, RenderedMetrics)
  case peerResponse(id: UInt64, status: Int?, body: Bytes)
  /// A read that another member asks for.
  case forwarded(ForwardedRead)
  /// A batch of keepalives that a follower forwards; see ``LeaseForwarding``.
  case renewals(request: UInt64, [LeaseID])
  /// The promotion of a learner that another member asks the leader for.
  case promote(request: UInt64, MemberID)
  /// A call that a client of another member makes of this one.
  case relayed(RelayedCall)
  case linkChanged(MemberID, isActive: Bool)
  /// The NOSPACE alarm was raised, or could not be.
  case spaceAlarmSettled
  /// A worker has done the job `id`.
  case worked(id: UInt64, worker: Int, PasswordResult)
  /// Whether a member of etcd 3.5.0 to 3.5.2 is there, which counts tokens in its own way.
  case tokensCountFromEntry(Bool)
  case propose(
    InternalRequestEnvelope.Kind, Bytes, @Sendable (StoreReply.Outcome) -> Void)
  /// A change of users or roles that the member makes by itself.
  case proposeAsRoot(InternalRequestEnvelope.Kind, Bytes, @Sendable (StoreReply.Outcome) -> Void)
  case proposeLegacy(LegacyRequest, @Sendable (StoreReply.Outcome) -> Void)
  /// A read for the member itself.
  case read(StoreRead.Kind, linearizable: Bool, @Sendable (StoreReply.Outcome) -> Void)
  /// One heartbeat interval has passed.
  case tick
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
    /// What this member has now.
    case nothing
  }
}
