import ApusBase
import ApusCompatibility
import ApusStorage
import EtcdAPI
import RaftActor
import SwiftProtobuf

/// Applies the requests of the Auth service, which manage users and roles.
extension StateMachine {
  /// Applies a request of the Auth service. Read-only requests only produce a response.
  mutating func applyAuth(
    _ kind: InternalRequestEnvelope.Kind, _ body: Bytes, _ caller: AuthCaller, _ index: LogIndex,
    output: inout ApplyOutput
  ) throws -> Bytes {
    switch kind {
    case .authenticate: return try applyAuthenticate(body, index, output: &output)
    case .authStatus:
      return try Etcdserverpb_AuthStatusResponse.with {
        $0.header = header()
        $0.enabled = auth.isEnabled
        $0.authRevision = auth.revision
      }.serializedBytes()
    case .authUserGet: return try userGet(body, caller)
    case .authRoleGet: return try roleGet(body, caller)
    default: break
    }
    try auth.checkAdmin(caller)
    switch kind {
    case .authEnable:
      try auth.enable(&output.writes)
      return try Etcdserverpb_AuthEnableResponse.with { $0.header = header() }.serializedBytes()
    case .authDisable:
      if auth.disable(&output.writes) { output.tokenEvent = .disabled }
      return try Etcdserverpb_AuthDisableResponse.with { $0.header = header() }.serializedBytes()
    case .authUserAdd, .authUserDelete, .authUserChangePassword, .authUserGrantRole,
      .authUserRevokeRole, .authUserList:
      return try applyUserRequest(kind, body, index, output: &output)
    default: return try applyRoleRequest(kind, body, output: &output)
    }
  }

  private mutating func applyAuthenticate(
    _ body: Bytes, _ index: LogIndex, output: inout ApplyOutput
  ) throws -> Bytes {
    let request = try AuthRequest(body)
    let (user, letters) = (request.name(1), String(decoding: request[3], as: UTF8.self))
    guard auth.isEnabled else { throw EtcdError.authNotEnabled }
    // The password itself was checked before the request was proposed.
    guard auth.hasPassword(user) else { throw EtcdError.authFailed }
    if !letters.isEmpty {
      output.tokenEvent = .assigned(letters: letters, index: index, user: user)
    }
    return try Etcdserverpb_AuthenticateResponse.with {
      $0.header = header()
      // The member that responds to the client decides which number the token finally ends with.
      $0.token = "\(letters).\(index)"
    }.serializedBytes()
  }

  private func userGet(_ body: Bytes, _ caller: AuthCaller) throws -> Bytes {
    let name = try AuthRequest(body).name(1)
    if name != caller.name { try auth.checkAdmin(caller) }
    let roles = try auth.roles(ofUser: name)
    return try Etcdserverpb_AuthUserGetResponse.with {
      $0.header = header()
      $0.roles = roles
    }.serializedBytes()
  }

  private func roleGet(_ body: Bytes, _ caller: AuthCaller) throws -> Bytes {
    let name = try AuthRequest(body).name(1)
    if !auth.hasRole(caller, name) { try auth.checkAdmin(caller) }
    let permissions = try auth.permissions(ofRole: name)
    return try Etcdserverpb_AuthRoleGetResponse.with {
      $0.header = header()
      $0.perm = permissions
    }.serializedBytes()
  }

  private mutating func applyUserRequest(
    _ kind: InternalRequestEnvelope.Kind, _ body: Bytes, _ index: LogIndex,
    output: inout ApplyOutput
  ) throws -> Bytes {
    let request = try AuthRequest(body)
    let (rules, term) = (rules, appliedTerm)
    if kind == .authUserAdd || kind == .authUserChangePassword {
      noteDispute(.longPassword) { try $0.checkLength(ofPassword: request[2]) }
    }
    let hash = { (password: Bytes) throws(EtcdError) -> Bytes in
      try rules.checkLength(ofPassword: password)
      return Bcrypt.hash(logged: password, index: index, term: term)
    }
    switch kind {
    case .authUserAdd:
      let hasNoPassword = try request[3].withUnsafeBytes {
        try UserOptions(decoding: $0).hasNoPassword
      }
      let password = RequestedPassword(clear: request[2], hashed: request[4])
      try auth.addUser(
        request.name(1), password: hasNoPassword ? nil : password, hash: hash, &output.writes)
      return try Etcdserverpb_AuthUserAddResponse.with { $0.header = header() }.serializedBytes()
    case .authUserDelete:
      try auth.deleteUser(request.name(1), &output.writes)
      output.tokenEvent = .userChanged(request.name(1))
      return try Etcdserverpb_AuthUserDeleteResponse.with { $0.header = header() }
        .serializedBytes()
    case .authUserChangePassword:
      try auth.changePassword(
        of: request.name(1), to: RequestedPassword(clear: request[2], hashed: request[3]),
        hash: hash, &output.writes)
      output.tokenEvent = .userChanged(request.name(1))
      return try Etcdserverpb_AuthUserChangePasswordResponse.with { $0.header = header() }
        .serializedBytes()
    case .authUserGrantRole:
      try auth.grantRole(request.name(2), toUser: request.name(1), &output.writes)
      return try Etcdserverpb_AuthUserGrantRoleResponse.with { $0.header = header() }
        .serializedBytes()
    case .authUserRevokeRole:
      try auth.revokeRole(request.name(2), fromUser: request.name(1), &output.writes)
      return try Etcdserverpb_AuthUserRevokeRoleResponse.with { $0.header = header() }
        .serializedBytes()
    default:
      return try Etcdserverpb_AuthUserListResponse.with {
        $0.header = header()
        $0.users = auth.userNames
      }.serializedBytes()
    }
  }

  private mutating func applyRoleRequest(
    _ kind: InternalRequestEnvelope.Kind, _ body: Bytes, output: inout ApplyOutput
  ) throws -> Bytes {
    let request = try AuthRequest(body)
    switch kind {
    case .authRoleAdd:
      try auth.addRole(request.name(1), &output.writes)
      return try Etcdserverpb_AuthRoleAddResponse.with { $0.header = header() }.serializedBytes()
    case .authRoleDelete:
      try auth.deleteRole(request.name(1), &output.writes)
      return try Etcdserverpb_AuthRoleDeleteResponse.with { $0.header = header() }
        .serializedBytes()
    case .authRoleGrantPermission:
      let permission: Authpb_Permission? = try request.message(2)
      noteDispute(.emptyPermission) {
        if $0.refusesEmptyPermissions, let permission { try AuthState.checkRange(permission) }
      }
      try auth.grantPermission(permission, toRole: request.name(1), rules: rules, &output.writes)
      return try Etcdserverpb_AuthRoleGrantPermissionResponse.with { $0.header = header() }
        .serializedBytes()
    case .authRoleRevokePermission:
      try auth.revokePermission(
        key: request[2], rangeEnd: request[3], ofRole: request.name(1), &output.writes)
      return try Etcdserverpb_AuthRoleRevokePermissionResponse.with { $0.header = header() }
        .serializedBytes()
    case .authRoleList:
      return try Etcdserverpb_AuthRoleListResponse.with {
        $0.header = header()
        $0.roles = auth.roleNames
      }.serializedBytes()
    default: preconditionFailure("\(kind) is no request about roles")
    }
  }
}

extension Behaviour {
  fileprivate func checkLength(ofPassword password: Bytes) throws(EtcdError) {
    if refusesLongPasswords, password.count > Bcrypt.passwordBytesMax { throw .passwordTooLong }
  }
}
