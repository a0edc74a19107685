import ApusConfiguration
import RaftActor

/// One row of the table in ``APIMethod``.
struct MethodProperties {
  enum Service: String {
    case kv = "etcdserverpb.KV"
    case watch = "etcdserverpb.Watch"
    case lease = "etcdserverpb.Lease"
    case cluster = "etcdserverpb.Cluster"
    case maintenance = "etcdserverpb.Maintenance"
    case auth = "etcdserverpb.Auth"
    case election = "v3electionpb.Election"
    case lock = "v3lockpb.Lock"
    case health = "grpc.health.v1.Health"
    case backup = "apuspb.Backup"
    case usage = "apuspb.Usage"
    case events = "apuspb.Events"
  }

  /// The most that a call can do.
  enum Effect {
    case reads, exports, logsIn
    case renewsLeases, writesLeases, writesKeys
    case administers, changesMembers, changesAccess
  }

  /// Who may call while authentication is enabled.
  enum Permission {
    case anybody, user, root
    /// Older etcd releases allow anybody. ``LegacyCallGuard`` lowers the requirement if
    /// `--auth-legacy-calls` has this value.
    case tightenedToUser(LegacyCall?)
    case tightenedToRoot(LegacyCall?)
    /// It depends on the keys, and is checked where they are read or written.
    case keys
    /// Every member checks it when it applies the entry.
    case whenApplied
    /// The service checks it, because etcd looks at the request first.
    case afterValidation
  }

  /// A lasting call is expected to stay open for a long time, like every bidirectional one.
  enum Shape { case unary, lasting, stream, lastingStream, bidirectional }

  let service: Service
  let name: StaticString
  let effect: Effect
  let permission: Permission
  let shape: Shape
  /// Whether every learner serves it. Of ranges, it serves only the serializable ones.
  let isForLearners: Bool
  /// The kind of Raft entry that holds the client's request, if there is one.
  let entry: InternalRequestEnvelope.Kind?

  init(
    _ service: Service, _ name: StaticString, _ effect: Effect, _ permission: Permission,
    shape: Shape = .unary, atLearners: Bool = false, entry: InternalRequestEnvelope.Kind? = nil
  ) {
    self.service = service
    self.name = name
    self.effect = effect
    self.permission = permission
    self.shape = shape
    isForLearners = atLearners
    self.entry = entry
  }
}

/// What follows from a method's row.
extension APIMethod {
  package var isBidirectional: Bool { properties.shape == .bidirectional }
  var isForLearners: Bool { properties.isForLearners }
  package var mayWriteKeys: Bool { properties.effect == .writesKeys }

  /// Whether requests or responses are a stream.
  package var isStream: Bool {
    switch properties.shape {
    case .unary, .lasting: false
    case .stream, .lastingStream, .bidirectional: true
    }
  }

  package var mayLast: Bool {
    switch properties.shape {
    case .unary, .stream: false
    case .lasting, .lastingStream, .bidirectional: true
    }
  }

  /// Whether it changes users, roles or members.
  var changesAccess: Bool {
    let effect = properties.effect
    return effect == .changesAccess || effect == .changesMembers
  }

  /// Whether the server log names the caller, even without an audit log.
  var concernsAccess: Bool {
    let effect = properties.effect
    return effect == .changesAccess || effect == .logsIn
  }

  /// A restart must not cost a client its leases merely because its token may have been revoked.
  var acceptsDoubtfulTokens: Bool {
    [.leaseGrant, .leaseKeepAlive, .leaseTimeToLive, .status, .memberList, .events].contains(self)
  }

  /// The lowest level that records the method, unless its request turns out only to read.
  var auditLevel: AuditLevel {
    switch properties.effect {
    case .exports, .logsIn, .administers, .changesMembers, .changesAccess: .admin
    case .writesLeases, .writesKeys: .writes
    case .reads, .renewsLeases: .all
    }
  }

  var legacyCall: LegacyCall? {
    switch properties.permission {
    case .tightenedToUser(let call), .tightenedToRoot(let call): call
    case .anybody, .user, .root, .keys, .whenApplied, .afterValidation: nil
    }
  }
}
