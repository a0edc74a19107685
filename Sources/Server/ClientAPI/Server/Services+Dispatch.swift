import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

extension Services {
  /// Hands a message to the service of its call's method.
  func dispatch(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    switch call.method {
    case .put: try kv.put(call, message)
    case .range: try kv.range(call, message)
    case .rangeStream: try kv.rangeStream(call, message)
    case .deleteRange: try kv.deleteRange(call, message)
    case .txn: try kv.txn(call, message)
    case .compact: try kv.compact(call, message)

    case .watch: try watch.watch(call, message)

    case .leaseGrant: try lease.grant(call, message)
    case .leaseRevoke: try lease.revoke(call, message)
    case .leaseKeepAlive: try lease.keepAlive(call, message)
    case .leaseTimeToLive: try lease.timeToLive(call, message)
    case .leaseLeases: try lease.leases(call, message)

    case .memberAdd: try cluster.add(call, message)
    case .memberRemove: try cluster.remove(call, message)
    case .memberUpdate: try cluster.update(call, message)
    case .memberPromote: try cluster.promote(call, message)
    case .memberList: try cluster.list(call, message)

    case .alarm: try maintenance.alarm(call, message)
    case .status: maintenance.status(call)
    case .defragment: maintenance.defragment(call)
    case .hash: maintenance.hash(call)
    case .hashKV: try maintenance.hashKV(call, message)
    case .snapshot: maintenance.snapshot(call)
    case .moveLeader: try maintenance.moveLeader(call, message)
    case .downgrade: try downgrades.downgrade(call, message)
    case .backupHistory, .backupControl: try serveBackup(call, message)
    case .usage: try serveUsage(call, message)
    case .events: try serveEvents(call, message)

    case .lock, .unlock, .campaign, .proclaim, .resign, .leader, .observe:
      try concurrency.start(call, message)

    case .healthCheck: try health.check(call, message)
    case .healthWatch: try health.watch(call, message)
    case .healthList: health.list(call)

    case .authenticate: try logins.authenticate(call, message)
    case .authStatus: try users.status(call)
    case .userAdd: try users.addUser(call, message)
    case .userChangePassword: try users.changePassword(call, message)
    case .roleGrantPermission: try users.grantPermission(call, message)
    case .authEnable: try users.propose(.authEnable, Bytes(message), for: call)
    case .authDisable: try users.propose(.authDisable, Bytes(message), for: call)
    case .userGet: try users.propose(.authUserGet, Bytes(message), for: call)
    case .userList: try users.propose(.authUserList, Bytes(message), for: call)
    case .userDelete: try users.propose(.authUserDelete, Bytes(message), for: call)
    case .userGrantRole: try users.propose(.authUserGrantRole, Bytes(message), for: call)
    case .userRevokeRole: try users.propose(.authUserRevokeRole, Bytes(message), for: call)
    case .roleAdd: try users.propose(.authRoleAdd, Bytes(message), for: call)
    case .roleGet: try users.propose(.authRoleGet, Bytes(message), for: call)
    case .roleList: try users.propose(.authRoleList, Bytes(message), for: call)
    case .roleDelete: try users.propose(.authRoleDelete, Bytes(message), for: call)
    case .roleRevokePermission:
      try users.propose(.authRoleRevokePermission, Bytes(message), for: call)
    }
  }
}
