// Users, roles and logins.

package import EtcdAPI
import SwiftProtobuf

extension EtcdClient {
  /// Logs in now if the client has a password, to report a wrong one early. Otherwise the first
  /// call logs in.
  package func logIn(timeout: Duration) async throws(EtcdClientError) {
    guard case .password(let user, let password) = configuration.credentials else { return }
    let token: String?
    do {
      let options = CallOptions(timeout: .after(timeout))
      token = try await authenticate(user: user, password: password, options).token
    } catch {
      guard error.matches(.authNotEnabled) else { throw error }
      token = nil
    }
    _ = core.submit { [core] in core.pool.tokens.accept(token) }
  }

  /// Asks for a token, for callers that make calls of their own.
  package func authenticate(
    user: String, password: String, _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthenticateResponse {
    var request = Etcdserverpb_AuthenticateRequest()
    request.name = user
    request.password = password
    return try await unary(.authenticate, request, options)
  }

  package func authEnable(
    _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthEnableResponse {
    try await unary(.authEnable, Etcdserverpb_AuthEnableRequest(), options)
  }

  package func authDisable(
    _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthDisableResponse {
    try await unary(.authDisable, Etcdserverpb_AuthDisableRequest(), options)
  }

  package func authStatus(
    _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthStatusResponse {
    try await unary(.authStatus, Etcdserverpb_AuthStatusRequest(), options)
  }

  // MARK: Users

  package func userAdd(
    _ request: Etcdserverpb_AuthUserAddRequest, _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthUserAddResponse {
    try await unary(.userAdd, request, options)
  }

  package func userGet(
    _ name: String, _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthUserGetResponse {
    try await unary(.userGet, Etcdserverpb_AuthUserGetRequest.with { $0.name = name }, options)
  }

  package func userList(
    _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthUserListResponse {
    try await unary(.userList, Etcdserverpb_AuthUserListRequest(), options)
  }

  package func userDelete(
    _ name: String, _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthUserDeleteResponse {
    try await unary(
      .userDelete, Etcdserverpb_AuthUserDeleteRequest.with { $0.name = name }, options)
  }

  package func userChangePassword(
    _ request: Etcdserverpb_AuthUserChangePasswordRequest, _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthUserChangePasswordResponse {
    try await unary(.userChangePassword, request, options)
  }

  package func userGrantRole(
    user: String, role: String, _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthUserGrantRoleResponse {
    var request = Etcdserverpb_AuthUserGrantRoleRequest()
    request.user = user
    request.role = role
    return try await unary(.userGrantRole, request, options)
  }

  package func userRevokeRole(
    user: String, role: String, _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthUserRevokeRoleResponse {
    var request = Etcdserverpb_AuthUserRevokeRoleRequest()
    request.name = user
    request.role = role
    return try await unary(.userRevokeRole, request, options)
  }

  // MARK: Roles

  package func roleAdd(
    _ name: String, _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthRoleAddResponse {
    try await unary(.roleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = name }, options)
  }

  package func roleGet(
    _ name: String, _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthRoleGetResponse {
    try await unary(.roleGet, Etcdserverpb_AuthRoleGetRequest.with { $0.role = name }, options)
  }

  package func roleList(
    _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthRoleListResponse {
    try await unary(.roleList, Etcdserverpb_AuthRoleListRequest(), options)
  }

  package func roleDelete(
    _ name: String, _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthRoleDeleteResponse {
    try await unary(
      .roleDelete, Etcdserverpb_AuthRoleDeleteRequest.with { $0.role = name }, options)
  }

  package func roleGrantPermission(
    _ request: Etcdserverpb_AuthRoleGrantPermissionRequest, _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthRoleGrantPermissionResponse {
    try await unary(.roleGrantPermission, request, options)
  }

  package func roleRevokePermission(
    _ request: Etcdserverpb_AuthRoleRevokePermissionRequest,
    _ options: CallOptions = CallOptions()
  ) async throws(EtcdClientError) -> Etcdserverpb_AuthRoleRevokePermissionResponse {
    try await unary(.roleRevokePermission, request, options)
  }
}
