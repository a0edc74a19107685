// Users, roles, and who may do what.

import EtcdAPI

extension EtcdClient {
  /// The calls that manage users, roles and permissions (RBAC).
  public var auth: Auth { Auth(client: self) }

  /// The calls that manage users, roles and permissions. See ``EtcdClient/auth``.
  public struct Auth: Sendable {
    fileprivate let client: EtcdClient

    /// Enables authentication. A user `root` with the role `root` must exist.
    public func enable() async throws(EtcdClientError) { _ = try await client.authEnable() }

    /// Disables authentication, which gives every client full access.
    public func disable() async throws(EtcdClientError) { _ = try await client.authDisable() }

    // MARK: Users

    /// Returns the names of all users.
    public func users() async throws(EtcdClientError) -> [String] {
      try await client.userList().users
    }

    /// Adds a user.
    ///
    /// - Parameter password: Nil for a user who authenticates only with a client certificate.
    public func addUser(_ name: String, password: String?) async throws(EtcdClientError) {
      var request = Etcdserverpb_AuthUserAddRequest()
      request.name = name
      request.password = password ?? ""
      request.options.noPassword = password == nil
      _ = try await client.userAdd(request)
    }

    /// Changes a user's password.
    public func changePassword(
      of user: String, to password: String
    ) async throws(EtcdClientError) {
      var request = Etcdserverpb_AuthUserChangePasswordRequest()
      request.name = user
      request.password = password
      _ = try await client.userChangePassword(request)
    }

    /// Deletes a user.
    public func deleteUser(_ name: String) async throws(EtcdClientError) {
      _ = try await client.userDelete(name)
    }

    /// Returns a user's roles.
    public func roles(of user: String) async throws(EtcdClientError) -> [String] {
      try await client.userGet(user).roles
    }

    /// Grants a role to a user.
    public func grant(role: String, to user: String) async throws(EtcdClientError) {
      _ = try await client.userGrantRole(user: user, role: role)
    }

    /// Revokes a role from a user.
    public func revoke(role: String, from user: String) async throws(EtcdClientError) {
      _ = try await client.userRevokeRole(user: user, role: role)
    }

    // MARK: Roles

    /// Returns the names of all roles.
    public func roles() async throws(EtcdClientError) -> [String] {
      try await client.roleList().roles
    }

    /// Adds a role without permissions.
    public func addRole(_ name: String) async throws(EtcdClientError) {
      _ = try await client.roleAdd(name)
    }

    /// Deletes a role and revokes it from all users.
    public func deleteRole(_ name: String) async throws(EtcdClientError) {
      _ = try await client.roleDelete(name)
    }

    /// Returns a role's permissions.
    public func permissions(of role: String) async throws(EtcdClientError) -> [Permission] {
      try await client.roleGet(role).perm.map { Permission($0) }
    }

    /// Grants a permission to a role, such as `.readWrite(.prefix("app/"))`.
    public func grant(_ permission: Permission, to role: String) async throws(EtcdClientError) {
      var request = Etcdserverpb_AuthRoleGrantPermissionRequest()
      request.name = role
      request.perm = permission.message
      _ = try await client.roleGrantPermission(request)
    }

    /// Revokes the permission that was granted on exactly this range of keys.
    public func revokePermission(on keys: Keys, from role: String) async throws(EtcdClientError) {
      var request = Etcdserverpb_AuthRoleRevokePermissionRequest()
      request.role = role
      request.key = keys.first
      request.rangeEnd = keys.end
      _ = try await client.roleRevokePermission(request)
    }
  }

  /// A permission on a range of keys.
  public enum Permission: Hashable, Sendable {
    /// Allows reads and watches.
    case read(Keys)
    /// Allows puts and deletions.
    case write(Keys)
    /// Allows reads, watches, puts and deletions.
    case readWrite(Keys)

    init(_ message: Authpb_Permission) {
      let keys = Keys(first: message.key, end: message.rangeEnd)
      switch message.permType {
      case .read: self = .read(keys)
      case .write: self = .write(keys)
      case .readwrite, .UNRECOGNIZED: self = .readWrite(keys)
      }
    }

    fileprivate var message: Authpb_Permission {
      var message = Authpb_Permission()
      let keys: Keys
      switch self {
      case .read(let these): (message.permType, keys) = (.read, these)
      case .write(let these): (message.permType, keys) = (.write, these)
      case .readWrite(let these): (message.permType, keys) = (.readwrite, these)
      }
      message.key = keys.first
      message.rangeEnd = keys.end
      return message
    }
  }
}
