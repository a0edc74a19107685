public import ApusBase
public import ApusCompatibility
public import ApusStorage
public import EtcdAPI
public import RaftActor
import SwiftProtobuf

/// A change of a table other than `key`, to be committed with the entry that made it.
public struct TableWrite: Sendable {
  public var bucket: BackendBucket
  public var key: Bytes
  /// nil deletes.
  public var value: Bytes?
}

/// A compaction that is in force.
public struct AcceptedCompaction: Equatable, Sendable {
  public var revision: Int64
  /// The previous compaction's revision, or nil if that compaction had not finished.
  public var completedBefore: Int64?
}

/// The response to a transaction whose ranges are still to be read.
public struct DeferredReply: Sendable {
  public var id: UInt64 = 0
  public var txn: DeferredTxn
  /// Encodes the header with the term of the transaction's entry.
  public let encoder: ResponseEncoder
  /// Whether the request was only the transaction's one put or delete.
  var isSingleWrite = false

  /// The encoded response, once the transaction's reads are done.
  var pieces: [Bytes] {
    isSingleWrite ? [encoder.encode(singleWriteOf: txn.answer)] : encoder.pieces(txn.answer)
  }
}

/// The effects of applying one entry, which the owner carries out. It reuses one instance and
/// clears it after each entry.
public struct ApplyOutput: Sendable {
  /// Nil unless a caller at this member waits for the entry.
  public var reply: AppliedReply?
  /// Changes of at most one revision, for watchers.
  public var effects = ApplyEffects()
  public var writes: [TableWrite] = []
  /// A membership change to tell Raft of; node id 0 if it was refused.
  public var configurationChange: ConfChange?
  public var membershipChanged = false
  public var alarmsChanged = false
  /// This member's own quota is exceeded: it must raise the alarm.
  public var exceedsQuota = false
  public var compacted: AcceptedCompaction?
  /// Whether `reply` must be held until all compacted records are removed (a physical
  /// compaction).
  public var waitsForCompaction = false
  /// A transaction whose response is sent once its ranges have been read.
  public var deferred: DeferredReply?
  /// The leases that were granted, revoked or checkpointed, or had a key attached.
  public var changedLeases: [LeaseID] = []
  public var revokedLease: LeaseID?
  /// Leases whose checkpoint was taken back.
  public var clearedCheckpoints: [LeaseID] = []
  public var tokenEvent: TokenEvent?
  /// The kind of request in the entry, if any, and the error with which it failed.
  public var kind: InternalRequestEnvelope.Kind?
  public var failure: EtcdError?

  public init() {}

  /// Runs once per entry, so fields that are usually empty are tested before they are cleared.
  public mutating func removeAll() {
    if reply != nil { reply = nil }
    effects.removeAll()
    if !writes.isEmpty { writes.removeAll(keepingCapacity: true) }
    if configurationChange != nil { configurationChange = nil }
    membershipChanged = false
    alarmsChanged = false
    exceedsQuota = false
    compacted = nil
    waitsForCompaction = false
    if deferred != nil { deferred = nil }
    if !changedLeases.isEmpty { changedLeases.removeAll(keepingCapacity: true) }
    revokedLease = nil
    if !clearedCheckpoints.isEmpty { clearedCheckpoints.removeAll(keepingCapacity: true) }
    if tokenEvent != nil { tokenEvent = nil }
    kind = nil
    if failure != nil { failure = nil }
  }
}

/// The replicated state, as a value: key-values, leases, alarms, members, users and roles.
///
/// Members that apply the same entries hold the same state. Apart from the reply and the quota
/// alarm, nothing depends on time or on whether a client is waiting. As in etcd, two settings
/// affect the state and must be equal on all members: the election timeout, from which the minimum
/// lease TTL is derived, and the maximum number of learners, for entries that do not state it.
public struct StateMachine<Records: RecordStore> {
  public struct Settings: Sendable {
    public var member: MemberID
    public var cluster: ClusterID
    public var maxLearners: Int
    /// For a joiner: all members that the cluster has added until then, including those removed since.
    public var everAdded: Set<MemberID>?
    /// The value of ``BackendKey/walTie``, which the first commit after each load stores.
    public var walTie: Bytes?
    /// Set to replay the backups of Apus up to 0.7.0. Those releases applied whatever the oldest
    /// etcd might have applied, and skipped permission checks during an alarm as it did.
    public var imitatesOldestEtcd = false

    public init(
      member: MemberID, cluster: ClusterID, maxLearners: Int, everAdded: Set<MemberID>? = nil
    ) {
      self.member = member
      self.cluster = cluster
      self.maxLearners = maxLearners
      self.everAdded = everAdded
    }
  }

  /// The log holds something that this version cannot apply: going on would let members diverge.
  public struct UnknownEntry: Error, CustomStringConvertible {
    public let index: LogIndex
    public let reason: String

    public var description: String {
      "log entry \(index) cannot be applied by this version of apus: \(reason). "
        + "The member stops here rather than hold other data than the rest of the cluster; "
        + "run a version that knows this request"
    }
  }

  public internal(set) var settings: Settings { didSet { deriveRules() } }
  public var kv: KeyValueMachine<Records>
  public var lessor: Lessor
  public internal(set) var alarms: AlarmSet
  /// Whether the etcd members have stopped checking logins at the last alarm, and none has restarted
  /// since. See ``Behaviour/acceptsOutdatedLoginsUnderAlarm``.
  var etcdSkipsLogins = false
  public internal(set) var membership: Membership { didSet { deriveRules() } }
  public internal(set) var auth: AuthState
  /// ``VersionState/applyRules`` and ``VersionState/oldestRules``, which every entry needs.
  private(set) var rules = Behaviour.complete
  private(set) var oldestRules = Behaviour.complete
  /// The latest one that this process has met. It is not part of the replicated state.
  public internal(set) var dispute: Dispute?
  /// The last entry applied, and its term.
  public private(set) var applied: LogIndex
  public private(set) var appliedTerm: Term { didSet { responseEncoder.raftTerm = appliedTerm } }
  public internal(set) var lineage: Lineage
  public private(set) var responseEncoder: ResponseEncoder
  private let callerBits: UInt64
  /// The operations applied since the last `takeCounts()`.
  var counts = ApplyCounts()
  var txnDecoder = TxnDecoder(levels: Txn.levelsMax)
  /// The time at which the current entry is applied. Only a leader's lease expiry uses it.
  private(set) var clock: Instant = .zero

  public init(
    settings: Settings, kv: KeyValueMachine<Records>, lessor: Lessor, alarms: AlarmSet,
    membership: Membership, auth: AuthState = AuthState(), applied: LogIndex, appliedTerm: Term
  ) {
    self.settings = settings
    self.kv = kv
    self.lessor = lessor
    self.alarms = alarms
    self.membership = membership
    self.auth = auth
    self.applied = applied
    self.appliedTerm = appliedTerm
    lineage = Lineage(index: applied, term: appliedTerm)
    responseEncoder = ResponseEncoder(
      clusterID: settings.cluster, memberID: settings.member, raftTerm: appliedTerm)
    callerBits = settings.member & 0xffff
    deriveRules()
  }

  private mutating func deriveRules() {
    oldestRules = membership.versions.oldestRules
    rules = settings.imitatesOldestEtcd ? oldestRules : membership.versions.applyRules
  }

  /// Applies the next entry.
  ///
  /// - Parameters:
  ///   - now: from which a leader counts granted leases down.
  ///   - hasSpace: whether this member's own quota allows `cost` more bytes.
  /// - Throws: ``UnknownEntry``: the member must stop.
  public mutating func apply(
    _ entry: Entry, now: Instant, hasSpace: (Int64) -> Bool, output: inout ApplyOutput
  ) throws {
    clock = now
    precondition(
      entry.index == applied + 1, "entry \(entry.index) does not follow \(applied)")
    applied = entry.index
    appliedTerm = entry.term
    lineage.follow(entry)
    switch entry.kind {
    case .normal: try applyNormal(entry, hasSpace: hasSpace, output: &output)
    case .configurationChange: try applyConfiguration(entry, output: &output)
    case .configurationChangeV2:
      throw UnknownEntry(index: entry.index, reason: "joint consensus")
    }
  }

  /// Sets the rule unless the store records one. A store from etcd never does.
  public mutating func assume(_ rule: RecordedRule?) {
    if membership.versions.rule == nil { membership.versions.rule = rule }
  }

  public mutating func takeCounts() -> ApplyCounts {
    defer { counts = ApplyCounts() }
    return counts
  }

  /// A header with everything that this member knows, at the given revision.
  public func header(revision: Int64? = nil) -> Etcdserverpb_ResponseHeader {
    .with {
      $0.clusterID = settings.cluster
      $0.memberID = settings.member
      $0.revision = revision ?? kv.currentRevision
      $0.raftTerm = appliedTerm
    }
  }

  // MARK: - Dispatch

  private mutating func applyNormal(
    _ entry: Entry, hasSpace: (Int64) -> Bool, output: inout ApplyOutput
  ) throws {
    switch try Self.payload(of: entry) {
    case .empty: break
    case .legacy(let request): applyLegacy(request, output: &output)
    case .request(let envelope):
      let outcome: AppliedReply.Response
      do {
        outcome = try applyRequest(envelope, in: entry, hasSpace: hasSpace, output: &output)
      } catch let error as EtcdError {
        outcome = .failure(error)
      } catch let error as KVError {
        outcome = .failure(EtcdError(error))
      } catch let error as LeaseError {
        outcome = .failure(EtcdError(error))
      } catch let error as UnknownEntry {
        throw error
      } catch {
        if let known = entry.withoutUnknownFields {
          return try applyNormal(known, hasSpace: hasSpace, output: &output)
        }
        // Every member fails to read the same bytes: the entry has no effect on any of them.
        outcome = .failure(.undecodable(error))
      }
      output.kind = envelope.kind
      if case .failure(let error) = outcome {
        output.failure = error
        output.deferred = nil
      }
      if output.failure != nil || !alarms.alarms.isEmpty {
        noteDispute(about: envelope, in: entry, failure: output.failure)
      }
      if output.deferred != nil {
        output.deferred?.id = envelope.requestID
      } else {
        reply(envelope.requestID, outcome, output: &output)
      }
    }
  }

  private static func payload(of entry: Entry) throws -> EntryPayload {
    do {
      return try EntryPayload(entry.data)
    } catch {
      throw UnknownEntry(index: entry.index, reason: "\(error)")
    }
  }

  /// Replies only if this member received the request, because no client waits at the others.
  @inline(__always)
  private func reply(_ id: UInt64, _ response: AppliedReply.Response, output: inout ApplyOutput) {
    guard isOwn(id) else { return }
    output.reply = AppliedReply(id: id, encoder: responseEncoder, response: response)
  }

  private func isOwn(_ id: UInt64) -> Bool { id >> 48 == callerBits }

  @inline(__always)
  private mutating func applyRequest(
    _ envelope: InternalRequestEnvelope, in entry: Entry,
    hasSpace: (Int64) -> Bool, output: inout ApplyOutput
  ) throws -> AppliedReply.Response {
    guard let kind = envelope.kind else {
      throw UnknownEntry(index: entry.index, reason: "request field \(envelope.field)")
    }
    let caller = caller(of: envelope, kind)
    var body: Bytes { Bytes(entry.data[envelope.payload]) }
    switch kind {
    case .range, .put, .deleteRange, .txn, .compaction, .leaseGrant, .leaseRevoke:
      guard !isInForce(.corrupt) else { throw EtcdError.corrupt }
      return try applyData(
        kind, entry.data, at: envelope.payload, caller, isOwn: isOwn(envelope.requestID),
        hasSpace: hasSpace,
        output: &output)
    case .leaseCheckpoint: return .message(try applyCheckpoint(body, output: &output))
    case .alarm:
      let (before, response) = (alarms.onlyKind, try applyAlarm(body, output: &output))
      if alarms.onlyKind != before {
        let isBesideEtcd =
          membership.versions.oldestEtcd != nil && rules.acceptsOutdatedLoginsUnderAlarm
        setEtcdSkipsLogins(isBesideEtcd && alarms.onlyKind != .none, output: &output)
      }
      return .message(response)
    case .clusterVersionSet, .clusterMemberAttributesSet, .downgradeInfoSet:
      if try membership.apply(kind, body) { storeMembership(output: &output) }
      if kind == .clusterMemberAttributesSet { memberAnnounced() }
      return .message([])
    case .downgradeVersionTest: return .message([])
    case .authEnable, .authDisable, .authenticate, .authStatus, .authUserAdd, .authUserDelete,
      .authUserGet, .authUserChangePassword, .authUserGrantRole, .authUserRevokeRole,
      .authUserList, .authRoleList, .authRoleAdd, .authRoleDelete, .authRoleGet,
      .authRoleGrantPermission, .authRoleRevokePermission:
      return .message(try applyAuth(kind, body, caller, entry.index, output: &output))
    }
  }

  /// Returns the user who proposed the entry, as the rules during an alarm see that user.
  private func caller(
    of envelope: InternalRequestEnvelope, _ kind: InternalRequestEnvelope.Kind
  ) -> AuthCaller {
    let caller = envelope.caller
    guard alarms.onlyKind != .none, rules.maySkipPermissionsUnderAlarm, !kind.onlyReads else {
      return caller
    }
    if settings.imitatesOldestEtcd { return caller.trusted }
    let mayCheck = !etcdSkipsLogins && membership.versions.oldestEtcd != nil
    let isAccepted = rules.acceptsOutdatedLoginsUnderAlarm && !mayCheck && !caller.isAnonymous
    return isAccepted ? AuthCaller(established: caller.name) : caller
  }

  /// A member announces itself at each start, after which it enforces the graver of its alarms.
  private mutating func memberAnnounced() {
    if !settings.imitatesOldestEtcd { alarms.enforceGravest() }
  }

  private mutating func setEtcdSkipsLogins(_ skips: Bool, output: inout ApplyOutput) {
    guard exchange(&etcdSkipsLogins, with: skips) != skips else { return }
    output.writes.append(
      TableWrite(bucket: .cluster, key: BackendKey.etcdSkipsLogins, value: skips ? [1] : nil))
  }

  func isInForce(_ alarm: Etcdserverpb_AlarmType) -> Bool {
    rules.heedsOneAlarm ? alarms.onlyKind == alarm : alarms.contains(alarm)
  }

  // MARK: - Members

  private mutating func applyConfiguration(_ entry: Entry, output: inout ApplyOutput) throws {
    var change: ConfChange
    do {
      change = try ConfChange(decoding: entry.data)
    } catch {
      throw UnknownEntry(
        index: entry.index, reason: "a membership change that is unreadable: \(error)")
    }
    do {
      try membership.apply(change, maxLearners: learnerLimit(for: change))
      storeMembership(output: &output)
      reply(change.id, .message([]), output: &output)
    } catch {
      reply(change.id, .failure(EtcdError(error)), output: &output)
      change.nodeID = 0
    }
    output.configurationChange = change
  }

  /// etcd logs the learners that it refuses, but not its limit, which may have changed since.
  /// So a joiner that replays the log refuses those that never became members. The
  /// reverse does not hold, because an addition in the same second gets the ID of the refused one.
  private func learnerLimit(for change: ConfChange) -> Int {
    let wasRefused = settings.everAdded?.contains(change.nodeID) == false
    return wasRefused && membership[id: settings.member] == nil ? 0 : settings.maxLearners
  }

  /// Etcd's older way to publish members and the version. Other requests of that kind mean nothing
  /// to the key-value store and are passed over, as etcd does.
  private mutating func applyLegacy(_ request: LegacyRequest, output: inout ApplyOutput) {
    if membership.apply(request) { storeMembership(output: &output) }
    if case .memberAttributes = request.target {
      memberAnnounced()
      // Only etcd before 3.6 announces itself in this form.
      setEtcdSkipsLogins(false, output: &output)
    }
    reply(request.id, .message([]), output: &output)
  }

  /// Rewrites the whole member list, which is affordable because it rarely changes.
  private func storeMembership(output: inout ApplyOutput) {
    output.membershipChanged = true
    output.writes += membership.tableWrites
  }
}

extension InternalRequestEnvelope.Kind {
  public var onlyReads: Bool {
    switch self {
    case .range, .authStatus, .authUserGet, .authUserList, .authRoleGet, .authRoleList: true
    default: false
    }
  }
}

extension InternalRequestEnvelope {
  /// On whose behalf the entry was proposed.
  var caller: AuthCaller { AuthCaller(name: AuthName(username), revision: authRevision) }
}
