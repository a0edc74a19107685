import ApusBase
import ApusConfiguration
import ApusObservability
import EtcdAPI
import FoundationEssentials
import StoreActor
import SwiftProtobuf

/// What the logs may say about a request. It copies only the fields that are named here, and so holds
/// no value and no password. It uses the services' own decoders, so both see the same keys.
struct AuditedRequest {
  private struct Key {
    let operation: String
    let key: Bytes
    var rangeEnd: Bytes = []
    var lease: LeaseID = 0
    /// The result of the outermost comparisons for which it runs; nil if it always runs.
    var branch: Bool?
    var isNested = false
  }

  private(set) var level: AuditLevel
  private(set) var fields: [(name: StaticString, value: String)] = []
  private(set) var mayDelete = false
  private var keys: [Key] = []

  /// An unreadable request has no details, and its service refuses it.
  init(_ method: APIMethod, _ message: UnsafeRawBufferPointer) {
    level = method.auditLevel
    try? read(method, message)
  }

  /// A watcher, or without a request a whole stream of them.
  init(watching request: WatchCreate?) {
    level = .all
    if let request {
      keys = [Key(operation: "watch", key: request.key, rangeEnd: request.rangeEnd)]
    }
  }

  var firstKey: Bytes? { keys.first?.key }

  /// Clients send `NAME:PASSWORD` as the name of a login if they are also given a separate password.
  mutating func hidePassword(users: AuthState) {
    guard let name = fields.first?.value, let colon = name.firstIndex(of: ":"),
      users.user(AuthName(name)) == nil
    else { return }
    fields[0].value = name[...colon] + Secrets.placeholder
  }

  /// - Parameter succeeded: which branch of a transaction has run, if that is known.
  func describe(in line: inout AuditLine, succeeded: Bool?) {
    for field in fields { line.add(field.name, field.value) }
    guard !keys.isEmpty else { return }
    let shown = succeeded == nil ? keys : keys.filter { $0.branch == nil || $0.branch == succeeded }
    line.add("keys", count: shown.count) { line, index in
      let key = shown[index]
      line.add("op", key.operation)
      line.add("key", bytes: key.key)
      if !key.rangeEnd.isEmpty { line.add("range-end", bytes: key.rangeEnd) }
      if key.lease != 0 { line.add("lease", key.lease.leaseText) }
      if key.isNested { line.add("nested", true) }
    }
  }

  private mutating func read(_ method: APIMethod, _ message: UnsafeRawBufferPointer) throws {
    switch method {
    case .put:
      let put = try PutFields(parsing: message)
      let key = UnsafeRawBufferPointer(rebasing: message[put.key])
      keys = [Key(operation: "put", key: Bytes(key), lease: put.lease)]
    case .range, .rangeStream: add(.range(try RangeOperation(decoding: Bytes(message)[...])))
    case .deleteRange: add(.deleteRange(try .init(copying: message)))
    case .txn:
      level = .all
      keys.reserveCapacity(3)
      add(try Txn(decoding: Bytes(message)), within: nil)
    case .lock, .campaign:
      // Both requests have the name in field 1 and the lease in field 2.
      let request = try V3lockpb_LockRequest(copying: message)
      keys = [Key(operation: "acquire", key: Bytes(request.name), lease: request.lease)]
    case .unlock: add("delete", try V3lockpb_UnlockRequest(copying: message).key)
    case .resign: add("delete", try V3electionpb_ResignRequest(copying: message).leader.key)
    case .proclaim: add("put", try V3electionpb_ProclaimRequest(copying: message).leader.key)
    case .leader, .observe: add("get", try V3electionpb_LeaderRequest(copying: message).name)
    case .leaseRevoke, .leaseTimeToLive:
      fields = [("lease", try Etcdserverpb_LeaseRevokeRequest(copying: message).id.leaseText)]
    default: try readAdministration(method, message)
    }
  }

  private mutating func readAdministration(_ method: APIMethod, _ message: UnsafeRawBufferPointer)
    throws
  {
    // Requests that share a case have the same numbers for the fields that it reads.
    switch method {
    case .authenticate, .userAdd, .userGet, .userDelete, .userChangePassword:
      fields = [("user-name", try Etcdserverpb_AuthUserGetRequest(copying: message).name)]
    case .userGrantRole, .userRevokeRole:
      let request = try Etcdserverpb_AuthUserGrantRoleRequest(copying: message)
      fields = [("user-name", request.user), ("role-name", request.role)]
    case .roleAdd, .roleGet, .roleDelete:
      fields = [("role-name", try Etcdserverpb_AuthRoleGetRequest(copying: message).role)]
    case .roleGrantPermission:
      let request = try Etcdserverpb_AuthRoleGrantPermissionRequest(copying: message)
      fields = [("role-name", request.name), ("permission", "\(request.perm.permType)")]
      add("grant", request.perm.key, to: request.perm.rangeEnd)
    case .roleRevokePermission:
      let request = try Etcdserverpb_AuthRoleRevokePermissionRequest(copying: message)
      fields = [("role-name", request.role)]
      add("revoke", request.key, to: request.rangeEnd)
    case .memberAdd:
      let request = try Etcdserverpb_MemberAddRequest(copying: message)
      fields = [("peer-urls", request.peerUrls.joined(separator: ","))]
    case .memberUpdate:
      let request = try Etcdserverpb_MemberUpdateRequest(copying: message)
      fields = [
        ("member-id", request.id.hex), ("peer-urls", request.peerUrls.joined(separator: ",")),
      ]
    case .memberRemove, .memberPromote, .moveLeader:
      fields = [("member-id", try Etcdserverpb_MemberRemoveRequest(copying: message).id.hex)]
    case .compact:
      fields = [
        ("compact-revision", "\(try Etcdserverpb_CompactionRequest(copying: message).revision)")
      ]
    case .alarm:
      let request = try Etcdserverpb_AlarmRequest(copying: message)
      fields = [("action", "\(request.action)"), ("alarm", request.alarm.name)]
      if request.action == .get { level = .all }
    case .downgrade:
      let request = try Etcdserverpb_DowngradeRequest(copying: message)
      fields = [("action", "\(request.action)"), ("version", request.version)]
    default: break
    }
  }

  private mutating func add(_ operation: String, _ key: Data, to rangeEnd: Data = Data()) {
    keys.append(Key(operation: operation, key: Bytes(key), rangeEnd: Bytes(rangeEnd)))
  }

  /// - Parameter branch: nil for the outermost transaction.
  private mutating func add(_ txn: Txn, within branch: Bool?) {
    let isNested = branch != nil
    for operation in txn.success { add(operation, branch: branch ?? true, isNested: isNested) }
    for operation in txn.failure { add(operation, branch: branch ?? false, isNested: isNested) }
    for compare in txn.compares {
      keys.append(
        Key(
          operation: "compare", key: compare.key, rangeEnd: compare.rangeEnd, branch: branch,
          isNested: isNested))
    }
  }

  private mutating func add(_ operation: Txn.Operation, branch: Bool? = nil, isNested: Bool = false)
  {
    var key: Key
    switch operation {
    case .range(let range):
      key = Key(operation: "get", key: Bytes(range.key), rangeEnd: Bytes(range.rangeEnd))
    case .put(let put):
      key = Key(operation: "put", key: put.key, lease: put.lease)
      level = .writes
    case .deleteRange(let range):
      key = Key(operation: "delete", key: Bytes(range.key), rangeEnd: Bytes(range.rangeEnd))
      (level, mayDelete) = (.writes, true)
    case .txn(let nested): return add(nested, within: branch)
    case .empty: return
    }
    (key.branch, key.isNested) = (branch, isNested)
    keys.append(key)
  }
}

extension LeaseID {
  var leaseText: String { UInt64(bitPattern: self).paddedHex }
}
