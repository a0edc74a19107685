import ApusBase
import ApusConfiguration
import ApusHTTP
import RaftActor

/// The methods of etcd's API that a member knows, in the order of the session's routes.
package enum APIMethod: Int, CaseIterable, Sendable {
  case range, rangeStream, put, deleteRange, txn, compact
  case watch
  case leaseGrant, leaseRevoke, leaseKeepAlive, leaseTimeToLive, leaseLeases
  case memberAdd, memberRemove, memberUpdate, memberList, memberPromote
  case alarm, status, defragment, hash, hashKV, snapshot, moveLeader, downgrade
  case authEnable, authDisable, authStatus, authenticate
  case userAdd, userGet, userList, userDelete, userChangePassword, userGrantRole, userRevokeRole
  case roleAdd, roleGet, roleList, roleDelete, roleGrantPermission, roleRevokePermission
  case campaign, proclaim, leader, observe, resign
  case lock, unlock
  case healthCheck, healthWatch, healthList
  case backupHistory, backupControl
  case usage, events

  /// The switch has no default, so a new method does not compile until it says who may call it.
  private var row: MethodProperties {
    switch self {
    case .range: Row(.kv, "Range", .reads, .keys, atLearners: true)
    case .rangeStream: Row(.kv, "RangeStream", .reads, .keys, shape: .stream)
    case .put: Row(.kv, "Put", .writesKeys, .keys, entry: .put)
    case .deleteRange: Row(.kv, "DeleteRange", .writesKeys, .keys, entry: .deleteRange)
    case .txn: Row(.kv, "Txn", .writesKeys, .keys, entry: .txn)
    case .compact: Row(.kv, "Compact", .administers, .tightenedToRoot(.compact), entry: .compaction)
    case .watch: Row(.watch, "Watch", .reads, .keys, shape: .bidirectional)

    case .leaseGrant: Row(.lease, "LeaseGrant", .writesLeases, .afterValidation, entry: .leaseGrant)
    case .leaseRevoke:
      Row(.lease, "LeaseRevoke", .writesLeases, .tightenedToUser(nil), entry: .leaseRevoke)
    case .leaseKeepAlive: Row(.lease, "LeaseKeepAlive", .renewsLeases, .keys, shape: .bidirectional)
    case .leaseTimeToLive: Row(.lease, "LeaseTimeToLive", .reads, .tightenedToUser(nil))
    case .leaseLeases: Row(.lease, "LeaseLeases", .reads, .tightenedToUser(nil))

    case .memberAdd: Row(.cluster, "MemberAdd", .changesMembers, .afterValidation)
    case .memberRemove: Row(.cluster, "MemberRemove", .changesMembers, .root)
    case .memberUpdate: Row(.cluster, "MemberUpdate", .changesMembers, .root)
    case .memberList: Row(.cluster, "MemberList", .reads, .tightenedToUser(.memberList))
    case .memberPromote: Row(.cluster, "MemberPromote", .changesMembers, .root)

    case .alarm: Row(.maintenance, "Alarm", .administers, .afterValidation, entry: .alarm)
    case .status: Row(.maintenance, "Status", .reads, .tightenedToUser(.status), atLearners: true)
    case .defragment: Row(.maintenance, "Defragment", .administers, .root, atLearners: true)
    case .hash: Row(.maintenance, "Hash", .reads, .root)
    case .hashKV: Row(.maintenance, "HashKV", .reads, .root, atLearners: true)
    case .snapshot:
      Row(.maintenance, "Snapshot", .exports, .root, shape: .lastingStream, atLearners: true)
    case .moveLeader: Row(.maintenance, "MoveLeader", .administers, .tightenedToRoot(nil))
    case .downgrade: Row(.maintenance, "Downgrade", .administers, .tightenedToRoot(nil))

    case .authEnable: Row(.auth, "AuthEnable", .changesAccess, .whenApplied, entry: .authEnable)
    case .authDisable: Row(.auth, "AuthDisable", .changesAccess, .whenApplied, entry: .authDisable)
    case .authStatus: Row(.auth, "AuthStatus", .reads, .anybody)
    case .authenticate: Row(.auth, "Authenticate", .logsIn, .anybody)
    case .userAdd: Row(.auth, "UserAdd", .changesAccess, .whenApplied, entry: .authUserAdd)
    case .userGet: Row(.auth, "UserGet", .reads, .whenApplied, entry: .authUserGet)
    case .userList: Row(.auth, "UserList", .reads, .whenApplied, entry: .authUserList)
    case .userDelete: Row(.auth, "UserDelete", .changesAccess, .whenApplied, entry: .authUserDelete)
    case .userChangePassword:
      Row(.auth, "UserChangePassword", .changesAccess, .whenApplied, entry: .authUserChangePassword)
    case .userGrantRole:
      Row(.auth, "UserGrantRole", .changesAccess, .whenApplied, entry: .authUserGrantRole)
    case .userRevokeRole:
      Row(.auth, "UserRevokeRole", .changesAccess, .whenApplied, entry: .authUserRevokeRole)
    case .roleAdd: Row(.auth, "RoleAdd", .changesAccess, .whenApplied, entry: .authRoleAdd)
    case .roleGet: Row(.auth, "RoleGet", .reads, .whenApplied, entry: .authRoleGet)
    case .roleList: Row(.auth, "RoleList", .reads, .whenApplied, entry: .authRoleList)
    case .roleDelete: Row(.auth, "RoleDelete", .changesAccess, .whenApplied, entry: .authRoleDelete)
    case .roleGrantPermission:
      Row(
        .auth, "RoleGrantPermission", .changesAccess, .whenApplied, entry: .authRoleGrantPermission)
    case .roleRevokePermission:
      Row(
        .auth, "RoleRevokePermission", .changesAccess, .whenApplied,
        entry: .authRoleRevokePermission)

    case .campaign: Row(.election, "Campaign", .writesKeys, .keys, shape: .lasting)
    case .proclaim: Row(.election, "Proclaim", .writesKeys, .keys)
    case .leader: Row(.election, "Leader", .reads, .keys)
    case .observe: Row(.election, "Observe", .reads, .keys, shape: .lastingStream)
    case .resign: Row(.election, "Resign", .writesKeys, .keys)
    case .lock: Row(.lock, "Lock", .writesKeys, .keys, shape: .lasting)
    case .unlock: Row(.lock, "Unlock", .writesKeys, .keys)

    case .healthCheck: Row(.health, "Check", .reads, .anybody)
    case .healthWatch: Row(.health, "Watch", .reads, .anybody, shape: .stream)
    case .healthList: Row(.health, "List", .reads, .anybody)
    case .backupHistory: Row(.backup, "History", .reads, .user, atLearners: true)
    case .backupControl: Row(.backup, "Control", .administers, .root, atLearners: true)
    case .usage: Row(.usage, "Report", .reads, .keys, atLearners: true)
    case .events: Row(.events, "List", .reads, .tightenedToUser(.status), atLearners: true)
    }
  }

  private typealias Row = MethodProperties
  private static let table = allCases.map(\.row)

  @inline(__always) var properties: MethodProperties { Self.table[rawValue] }

  var name: (service: String, method: String) {
    (properties.service.rawValue, "\(properties.name)")
  }
  package var path: String { "/\(name.service)/\(name.method)" }

  /// Routes for the HTTP/2 session: a call's `route` is the raw value.
  static let routes = allCases.map(\.path)

  /// The status of a call to an unknown method.
  static func unknown(path: String) -> GRPCStatus {
    let name = path.dropFirst()
    guard path.hasPrefix("/"), let slash = name.lastIndex(of: "/") else {
      return GRPCStatus(.unimplemented, "malformed method name: \"\(path)\"")
    }
    // Either part may be empty: the last slash alone decides, as in Go.
    let service = String(name[..<slash])
    return MethodProperties.Service(rawValue: service) != nil
      ? GRPCStatus(
        .unimplemented, "unknown method \(name[name.index(after: slash)...]) for service \(service)"
      )
      : GRPCStatus(.unimplemented, "unknown service \(service)")
  }
}
