public import ApusBase

extension RaftCore {
  /// One batch of work for the owner of the core.
  ///
  /// Batches are numbered without gaps. Everything written (`snapshot`, `entries`, `hardState`) goes
  /// to the log in batch order; `sendAfterSync` of batch n leaves when all writes of batches <= n
  /// that asked for a sync are durable.
  public struct Effects: Sendable {
    /// The number to pass to ``RaftCore/persisted(_:)``.
    public internal(set) var sequence: UInt64 = 0
    /// A received snapshot to store and install. Written before `entries`.
    public var snapshot: Snapshot?
    /// To append to the log, in order. The first index may be at or below the end of what was
    /// written earlier: then the old entries from there on are void.
    public var entries: [Entry] = []
    /// Written after `entries`; nil if unchanged.
    public var hardState: HardState?
    /// Entries, term, vote or a snapshot must become durable. False: write, do not wait.
    public var mustSync = false
    /// May leave before the writes of this batch are durable.
    public var sendNow: [Message] = []
    /// Acknowledgements, votes and other messages that must not be sent until the writes of this
    /// batch and all earlier ones are durable.
    public var sendAfterSync: [Message] = []
    /// To apply, in order. Their effects must not reach this member's disk before they are
    /// ``RaftCore/durable`` here.
    public var committed: [Entry] = []
    /// Reads that may be served once the state machine has applied `index`.
    public var readStates: [ReadState] = []
    /// Role, leader or term changed. A former leader never confirms the reads that it still had.
    public var softState: SoftState?
    /// Members that need a snapshot: answer with ``RaftCore/snapshotReadyToSend(to:_:)``, or with
    /// ``RaftCore/reportSnapshot(_:succeeded:)`` (false) if none can be made.
    public var snapshotWanted: [MemberID] = []
    /// Answer each with ``RaftCore/entriesRead(_:for:)``.
    public var entriesWanted: [EntryRequest] = []
  }

  public enum Role: Equatable, Sendable { case follower, preCandidate, candidate, leader }

  /// The role, leader and term, as reported to the rest of the member. It is not persisted.
  public struct SoftState: Equatable, Sendable {
    public var role: Role
    /// 0 = none known.
    public var leader: MemberID
    public var term: Term

    public init(role: Role, leader: MemberID, term: Term) {
      self.role = role
      self.leader = leader
      self.term = term
    }
  }

  /// A confirmed read.
  public struct ReadState: Equatable, Sendable {
    public var context: Bytes
    public var index: LogIndex

    public init(context: Bytes, index: LogIndex) {
      self.context = context
      self.index = index
    }
  }

  public enum DropReason: Equatable, Sendable {
    case noLeader, transferInProgress, overloaded, notMember
    /// A membership change has to be checked again.
    case outdated
  }

  public enum ProposalOutcome: Equatable, Sendable {
    /// This leader put the proposals at these positions. A refused configuration change takes up its
    /// position as an empty normal entry.
    case appended(first: LogIndex, last: LogIndex)
    case forwarded(to: MemberID)
    case dropped(DropReason)
  }

  /// How the leader replicates to a member: one append at a time, pipelined, or paused for a
  /// snapshot.
  public enum PeerState: Equatable, Sendable { case probe, replicate, snapshot }

  public struct PeerStatus: Equatable, Sendable {
    public var id: MemberID
    public var isLearner: Bool
    public var match: LogIndex
    public var next: LogIndex
    public var state: PeerState
    public var recentActive: Bool
    public var inflightMessages: Int
    /// See ``AcknowledgementLag``.
    public var lagTicks = 0
    /// Whether it has reported that its store is far behind its log. etcd never does.
    public var isStoreBehind = false
  }

  /// Whether a member can still hide its slow WAL by applying entries that only others have synced.
  public enum Reserve: Equatable, Sendable {
    case available
    /// It is `maxApplyAheadBytes` ahead, or stuck at a membership change. It drains if a sync has
    /// ended within an election timeout.
    case full(isDraining: Bool)
    /// No sync has ended for `maxApplyAheadTicks`.
    case timedOut
  }

  public struct Status: Equatable, Sendable {
    public var id: MemberID
    public var term: Term = 0
    public var vote: MemberID = 0
    public var role = Role.follower
    public var leader: MemberID = 0
    public var commit: LogIndex = 0
    public var applied: LogIndex = 0
    /// The last entry known to be on this member's disk.
    public var durable: LogIndex = 0
    public var firstIndex: LogIndex = 0
    public var lastIndex: LogIndex = 0
    /// Configuration changes are refused while this is above `applied`.
    public var pendingConfIndex: LogIndex = 0
    /// The member that leadership is being transferred to; 0 = none.
    public var transferee: MemberID = 0
    /// All members ascending by id, this one included; the numbers mean something on a leader only.
    public var peers: [PeerStatus] = []
    /// Whether an operator has chosen this member as the leader of this term.
    public var isChosen = false
    public var reserve = Reserve.available
    /// Whether the WAL has completed none of its writes for the request timeout.
    public var isWALStalled = false
    /// The members that are known to be unfit to lead; filled in by ``RaftNode``.
    public var unfitToLead: [MemberID] = []
    /// See ``OverdueIndex``.
    var overdue: LogIndex = 0

    /// On a leader: whether a learner could vote without holding up commits.
    ///
    /// etcd asks only for nine tenths of the log (`isLearnerReady` in etcdserver/server.go), which a
    /// learner has as soon as it begins to install a snapshot.
    public func hasCaughtUp(_ member: MemberID) -> Bool {
      guard let peer = peers.first(where: { $0.id == member }) else { return false }
      return !peer.isStoreBehind && peer.match >= max(overdue, durable - durable / 10)
    }
  }
}
