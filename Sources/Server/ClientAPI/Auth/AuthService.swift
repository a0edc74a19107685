import ApusActors
import ApusBase
import ApusCompatibility
import EtcdAPI
import FoundationEssentials
import RaftActor
import StoreActor
import SwiftProtobuf

/// etcd's Auth service: users, their roles and passwords. For logins see ``Logins``.
struct AuthService {
  let pipeline: RequestPipeline
  let passwords: PasswordJobs
  let bcryptCost: Int

  // MARK: - Methods

  /// etcd proposes this request, but such an entry would end members of etcd 3.4.0 to 3.4.30. Without
  /// a leader, the member reports what it knows.
  func status(_ call: Call) throws {
    _ = try pipeline.callers.caller(of: call)
    func reply() {
      let auth = pipeline.member.storeStatus.auth
      call.reply(
        Etcdserverpb_AuthStatusResponse.with {
          $0.header = pipeline.member.header()
          $0.enabled = auth.isEnabled
          $0.authRevision = auth.revision
        })
    }
    if pipeline.member.leader == 0 {
      reply()
    } else {
      pipeline.reads.catchUp(for: call, then: reply)
    }
  }

  func addUser(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    var request = try Etcdserverpb_AuthUserAddRequest(copying: message)
    try checkReadable(hash: request.hashedPassword)
    // Without options, etcd 3.4.0 to 3.4.3 store no password (`UserAdd` in auth/store.go).
    if pipeline.member.storeStatus.membership.versions.hasOldAuth, !request.hasOptions {
      request.options = .init()
    }
    guard request.options.noPassword else {
      return try proposeHashed(
        .authUserAdd, request, password: \.password, hash: \.hashedPassword, for: call)
    }
    request.password = ""
    try propose(.authUserAdd, try request.serializedBytes(), for: call)
  }

  func changePassword(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_AuthUserChangePasswordRequest(copying: message)
    try checkReadable(hash: request.hashedPassword)
    guard !request.password.isEmpty else {
      return try propose(.authUserChangePassword, Bytes(message), for: call)
    }
    try proposeHashed(
      .authUserChangePassword, request, password: \.password, hash: \.hashedPassword, for: call)
  }

  /// What no member takes is refused before it gets into the log: older ones would end, or take it.
  func grantPermission(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_AuthRoleGrantPermissionRequest(copying: message)
    let payload = Bytes(message)
    try asRoot(call) {
      guard request.hasPerm else { throw EtcdError.permissionNotGiven }
      try AuthState.checkRange(request.perm)
      let kind = InternalRequestEnvelope.Kind.authRoleGrantPermission
      try kind.checkNames(in: AuthRequest(payload))
      let caller = try pipeline.callers.caller(of: call)
      try pipeline.writes.propose(kind, payload, caller: caller, asStepOf: call) { outcome in
        guard case .message = outcome, keepsWiderPermission(than: request) else {
          return Waiter.call(call).answer(outcome)
        }
        call.attempt { try replacePermission(request, by: caller, for: call) }
      }
    }
  }

  /// A grant replaces only the first of a role's permissions with the same start key, and otherwise
  /// adds a second one for the same range (etcd#21845).
  private func keepsWiderPermission(than request: Etcdserverpb_AuthRoleGrantPermissionRequest)
    -> Bool
  {
    pipeline.member.refreshStatus()
    let new = request.perm
    let held =
      (try? pipeline.member.storeStatus.auth.permissions(ofRole: AuthName(request.name))) ?? []
    return new.permType != .readwrite
      && held.contains {
        $0.key == new.key && $0.rangeEnd == new.rangeEnd && $0.permType != new.permType
      }
  }

  /// Revokes all permissions on the range, and grants the new one again. Every release of etcd and
  /// Apus applies these two entries alike. They are sent together, to keep the gap between them short.
  private func replacePermission(
    _ grant: Etcdserverpb_AuthRoleGrantPermissionRequest, by caller: AuthCaller, for call: Call
  ) throws {
    let revocation = Etcdserverpb_AuthRoleRevokePermissionRequest.with {
      ($0.role, $0.key, $0.rangeEnd) = (grant.name, grant.perm.key, grant.perm.rangeEnd)
    }
    var isRevoked = false
    try pipeline.writes.propose(
      .authRoleRevokePermission, try revocation.serializedBytes(), caller: caller, asStepOf: call
    ) { outcome in
      switch outcome {
      case .message, .failure(.permissionNotGranted): isRevoked = true
      case .failure(let error): call.fail(error)
      }
    }
    try pipeline.writes.propose(
      .authRoleGrantPermission, try grant.serializedBytes(), caller: caller, asStepOf: call
    ) { outcome in
      Waiter.call(call).answer(isRevoked ? outcome : .failure(.timeout))
    }
  }

  // MARK: - On the way to the log

  /// Proposes a change of users or roles. What only reads goes through the log as well: whoever asks sees the latest.
  func propose(
    _ kind: InternalRequestEnvelope.Kind, _ payload: Bytes, for call: Call
  ) throws {
    try kind.checkNames(in: AuthRequest(payload))
    guard pipeline.member.storeStatus.othersMaySkipPermissions, !kind.onlyReads else {
      return try pipeline.writes.propose(kind, payload, for: call)
    }
    try asRoot(call) { try pipeline.writes.propose(kind, payload, for: call) }
  }

  /// Proposes a request with its password hashed; as it came if members of etcd 3.4 are there, which
  /// read no hash.
  private func proposeHashed<Request: SwiftProtobuf.Message>(
    _ kind: InternalRequestEnvelope.Kind, _ request: Request,
    password: WritableKeyPath<Request, String>, hash: WritableKeyPath<Request, String>,
    for call: Call
  ) throws {
    try Self.checkHashable(request[keyPath: password])
    guard !pipeline.member.storeStatus.membership.versions.hasOldAuth else {
      return try propose(kind, try request.serializedBytes(), for: call)
    }
    // Only root costs the members a hash.
    try asRoot(call) {
      let job = PasswordJob.hash(password: request[keyPath: password], cost: bcryptCost)
      call.begin(.password)
      try passwords.run(job) { result in
        guard case .hashed(let made?) = result else {
          return call.fail(EtcdError(.internal, "the password cannot be hashed"))
        }
        var complete = request
        complete[keyPath: password] = ""
        complete[keyPath: hash] = Data(made).base64EncodedString()
        call.attempt { try propose(kind, try complete.serializedBytes(), for: call) }
      }
    }
  }

  /// etcd 3.4 does not know the field, and would set the empty password.
  private func checkReadable(hash: String) throws(EtcdError) {
    guard !hash.isEmpty, pipeline.member.storeStatus.membership.versions.hasOldAuth else { return }
    throw EtcdError(
      .failedPrecondition,
      "apus: members of etcd 3.4 cannot read a hashed password; send the password itself")
  }

  private static func checkHashable(_ password: String) throws(EtcdError) {
    guard password.utf8.count <= Bcrypt.passwordBytesMax else { throw .passwordTooLong }
    guard Bcrypt.isHashable(password) else {
      throw EtcdError(.invalidArgument, "apus: a password must not contain a zero byte")
    }
  }

  /// Goes on if the caller is root, here or as of the latest entry: this member may lag behind.
  private func asRoot(_ call: Call, _ step: @escaping () throws -> Void) throws {
    guard !pipeline.member.storeStatus.auth.isAdmin(try pipeline.callers.caller(of: call)) else {
      return try step()
    }
    guard !call.hasCaughtUp else { return try pipeline.callers.requireRoot(call) }
    pipeline.reads.catchUp(for: call) {
      try pipeline.callers.requireRoot(call)
      try step()
    }
  }
}

extension StoreStatus {
  /// Whether the proposer must check permissions, because another member may apply the entry
  /// without a check. That takes an alarm, but one can be raised while the entry is in flight.
  var othersMaySkipPermissions: Bool { rules.maySkipPermissionsUnderAlarm && auth.isEnabled }
}

extension InternalRequestEnvelope.Kind {
  /// No member can store a name that is too long.
  fileprivate func checkNames(in request: AuthRequest) throws(EtcdError) {
    let isAboutTwoNames = self == .authUserGrantRole || self == .authUserRevokeRole
    for field in isAboutTwoNames ? [1, 2] : [1] {
      guard request.name(field).fits else { throw .nameTooLong }
    }
  }
}
