// The methods of the API that the client calls.

/// A gRPC method and whether repeating it is harmless.
package enum EtcdMethod: Int, CaseIterable, Sendable {
  case range
  case rangeStream
  case put
  case deleteRange
  case txn
  case compact
  case watch
  case leaseGrant
  case leaseRevoke
  case leaseKeepAlive
  case leaseTimeToLive
  case leaseLeases
  case memberAdd
  case memberRemove
  case memberUpdate
  case memberList
  case memberPromote
  case alarm
  case status
  case defragment
  case hashKV
  case snapshot
  case moveLeader
  case downgrade
  case authEnable
  case authDisable
  case authStatus
  case authenticate
  case userAdd
  case userGet
  case userList
  case userDelete
  case userChangePassword
  case userGrantRole
  case userRevokeRole
  case roleAdd
  case roleGet
  case roleList
  case roleDelete
  case roleGrantPermission
  case roleRevokePermission
  case backupHistory
  case backupControl
  case usage
  case events
  /// What a member calls at an OpenTelemetry collector.
  case exportSpans
  /// Any other method, which a proxy relays. The first field of the call is its `:path`.
  case other

  package var path: StaticString {
    switch self {
    case .range: "/etcdserverpb.KV/Range"
    case .rangeStream: "/etcdserverpb.KV/RangeStream"
    case .put: "/etcdserverpb.KV/Put"
    case .deleteRange: "/etcdserverpb.KV/DeleteRange"
    case .txn: "/etcdserverpb.KV/Txn"
    case .compact: "/etcdserverpb.KV/Compact"
    case .watch: "/etcdserverpb.Watch/Watch"
    case .leaseGrant: "/etcdserverpb.Lease/LeaseGrant"
    case .leaseRevoke: "/etcdserverpb.Lease/LeaseRevoke"
    case .leaseKeepAlive: "/etcdserverpb.Lease/LeaseKeepAlive"
    case .leaseTimeToLive: "/etcdserverpb.Lease/LeaseTimeToLive"
    case .leaseLeases: "/etcdserverpb.Lease/LeaseLeases"
    case .memberAdd: "/etcdserverpb.Cluster/MemberAdd"
    case .memberRemove: "/etcdserverpb.Cluster/MemberRemove"
    case .memberUpdate: "/etcdserverpb.Cluster/MemberUpdate"
    case .memberList: "/etcdserverpb.Cluster/MemberList"
    case .memberPromote: "/etcdserverpb.Cluster/MemberPromote"
    case .alarm: "/etcdserverpb.Maintenance/Alarm"
    case .status: "/etcdserverpb.Maintenance/Status"
    case .defragment: "/etcdserverpb.Maintenance/Defragment"
    case .hashKV: "/etcdserverpb.Maintenance/HashKV"
    case .snapshot: "/etcdserverpb.Maintenance/Snapshot"
    case .moveLeader: "/etcdserverpb.Maintenance/MoveLeader"
    case .downgrade: "/etcdserverpb.Maintenance/Downgrade"
    case .authEnable: "/etcdserverpb.Auth/AuthEnable"
    case .authDisable: "/etcdserverpb.Auth/AuthDisable"
    case .authStatus: "/etcdserverpb.Auth/AuthStatus"
    case .authenticate: "/etcdserverpb.Auth/Authenticate"
    case .userAdd: "/etcdserverpb.Auth/UserAdd"
    case .userGet: "/etcdserverpb.Auth/UserGet"
    case .userList: "/etcdserverpb.Auth/UserList"
    case .userDelete: "/etcdserverpb.Auth/UserDelete"
    case .userChangePassword: "/etcdserverpb.Auth/UserChangePassword"
    case .userGrantRole: "/etcdserverpb.Auth/UserGrantRole"
    case .userRevokeRole: "/etcdserverpb.Auth/UserRevokeRole"
    case .roleAdd: "/etcdserverpb.Auth/RoleAdd"
    case .roleGet: "/etcdserverpb.Auth/RoleGet"
    case .roleList: "/etcdserverpb.Auth/RoleList"
    case .roleDelete: "/etcdserverpb.Auth/RoleDelete"
    case .roleGrantPermission: "/etcdserverpb.Auth/RoleGrantPermission"
    case .roleRevokePermission: "/etcdserverpb.Auth/RoleRevokePermission"
    case .backupHistory: "/apuspb.Backup/History"
    case .backupControl: "/apuspb.Backup/Control"
    case .usage: "/apuspb.Usage/Report"
    case .events: "/apuspb.Events/List"
    case .exportSpans: "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
    case .other: ""
    }
  }

  /// Whether the server sends a series of responses. Each lease keepalive is a call of its own.
  var isStream: Bool { self == .watch || self == .snapshot || self == .rangeStream }

  /// Granting without an id may leave a lease behind that times out; etcd repeats it too.
  package var isSafe: Bool {
    switch self {
    case .range, .rangeStream, .leaseGrant, .leaseRevoke, .leaseTimeToLive, .leaseLeases,
      .leaseKeepAlive,
      .memberList, .alarm, .status, .hashKV, .watch, .snapshot, .authStatus, .authenticate,
      .userGet,
      .userList, .roleGet, .roleList, .backupHistory, .backupControl, .usage, .events:
      true
    case .put, .deleteRange, .txn, .compact, .memberAdd, .memberRemove, .memberUpdate,
      .memberPromote, .defragment, .moveLeader, .downgrade, .authEnable, .authDisable, .userAdd,
      .userDelete,
      .userChangePassword, .userGrantRole, .userRevokeRole, .roleAdd, .roleDelete,
      .roleGrantPermission, .roleRevokePermission, .exportSpans, .other:
      false
    }
  }
}
