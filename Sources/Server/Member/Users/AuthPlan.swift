import ApusBase
import ApusConfiguration
import EtcdAPI
import FoundationEssentials
import RaftActor
import StoreActor
import SwiftProtobuf

/// One request of etcd's Auth service.
struct AuthChange {
  /// For the server log. It never contains a password.
  let summary: String
  let kind: InternalRequestEnvelope.Kind
  let request: any SwiftProtobuf.Message
}

/// Decides which requests give a cluster the users and roles of an ``AuthFile``.
///
/// It looks only at the present state, so it does not matter where an earlier attempt was
/// interrupted, or that other members make the same changes concurrently.
struct AuthPlan {
  private let file: AuthFile
  private let bcryptCost: Int
  /// The stored hashes that are known to match the file, because bcrypt is slow by design.
  private var matchingHashes: [AuthName: Bytes] = [:]

  /// Nil if the path is empty.
  init?(path: String, bcryptCost: Int) throws(ConfigurationError) {
    guard !path.isEmpty else { return nil }
    let file = try AuthFile(path: path)
    for user in file.users where !Bcrypt.isHashable(user.password ?? "") {
      throw ConfigurationError(
        "--auth-file: the password of \(user.name) must have at most \(Bcrypt.passwordBytesMax) "
          + "bytes, and no zero byte")
    }
    guard (file.users.map(\.name) + file.roles.map(\.name)).allSatisfy({ AuthName($0).fits }) else {
      throw ConfigurationError("--auth-file: the name of a user or role is too long")
    }
    self.file = file
    self.bcryptCost = bcryptCost
  }

  /// Nil if the state matches the file. Authentication is enabled last.
  mutating func nextChange(of state: AuthState) -> AuthChange? {
    for role in file.roles {
      if let change = change(of: role, in: state) { return change }
    }
    for user in file.users {
      if let change = change(of: user, in: state) { return change }
    }
    guard !state.isEnabled else { return nil }
    return AuthChange(
      summary: "enable authentication", kind: .authEnable, request: Etcdserverpb_AuthEnableRequest()
    )
  }

  /// The users who cannot get their password, because they were created with `--no-password`.
  func usersWhoRefusePasswords(in state: AuthState) -> [String] {
    file.users.filter { $0.password != nil && state.user(AuthName($0.name))?.hasNoPassword == true }
      .map(\.name)
  }

  // MARK: - Roles

  private func change(of role: AuthFile.Role, in state: AuthState) -> AuthChange? {
    guard let granted = try? state.permissions(ofRole: AuthName(role.name)) else {
      return AuthChange(
        summary: "add the role \(role.name)", kind: .authRoleAdd,
        request: Etcdserverpb_AuthRoleAddRequest.with { $0.name = role.name })
    }
    let wanted = role.permissions.map(Authpb_Permission.init)
    if let surplus = granted.first(where: { !wanted.contains($0) }) {
      return AuthChange(
        summary: "revoke a permission of the role \(role.name)", kind: .authRoleRevokePermission,
        request: Etcdserverpb_AuthRoleRevokePermissionRequest.with {
          $0.role = role.name
          $0.key = surplus.key
          $0.rangeEnd = surplus.rangeEnd
        })
    }
    guard let missing = wanted.first(where: { !granted.contains($0) }) else { return nil }
    return AuthChange(
      summary: "grant a permission to the role \(role.name)", kind: .authRoleGrantPermission,
      request: Etcdserverpb_AuthRoleGrantPermissionRequest.with {
        $0.name = role.name
        $0.perm = missing
      })
  }

  // MARK: - Users

  private mutating func change(of user: AuthFile.User, in state: AuthState) -> AuthChange? {
    guard let record = state.user(AuthName(user.name)) else {
      // Without a password the hash is empty, and matches none. The option `no_password` is not
      // used because it is permanent, and root cannot be deleted to undo it.
      return AuthChange(
        summary: "add the user \(user.name)", kind: .authUserAdd,
        request: Etcdserverpb_AuthUserAddRequest.with {
          $0.name = user.name
          $0.options = Authpb_UserAddOptions()
          $0.hashedPassword = newHash(of: user)
        })
    }
    if !record.hasNoPassword, !matches(record, password: user.password) {
      return AuthChange(
        summary: "change the password of \(user.name)", kind: .authUserChangePassword,
        request: Etcdserverpb_AuthUserChangePasswordRequest.with {
          $0.name = user.name
          $0.hashedPassword = newHash(of: user)
        })
    }
    let wanted = user.roles.map { AuthName($0) }
    // A request can name only roles whose names are UTF-8; etcd before 3.7 stores others too.
    if let surplus = record.roles.first(where: { $0.isText && !wanted.contains($0) }) {
      return AuthChange(
        summary: "revoke the role \(surplus) from \(user.name)", kind: .authUserRevokeRole,
        request: Etcdserverpb_AuthUserRevokeRoleRequest.with {
          $0.name = user.name
          $0.role = surplus.text
        })
    }
    guard let missing = wanted.first(where: { !record.roles.contains($0) }) else { return nil }
    return AuthChange(
      summary: "grant the role \(missing) to \(user.name)", kind: .authUserGrantRole,
      request: Etcdserverpb_AuthUserGrantRoleRequest.with {
        $0.user = user.name
        $0.role = missing.text
      })
  }

  private mutating func matches(_ record: UserRecord, password: String?) -> Bool {
    guard let password else { return record.password.isEmpty }
    guard matchingHashes[record.name] == record.password || Bcrypt.verify(password, record.password)
    else { return false }
    matchingHashes[record.name] = record.password
    return true
  }

  /// In base64, as requests carry it.
  private mutating func newHash(of user: AuthFile.User) -> String {
    guard let password = user.password else { return "" }
    let salt = (0..<Bcrypt.saltByteCount).map { _ in UInt8.random(in: .min ... .max) }
    guard let hash = Bcrypt.hash(password, cost: bcryptCost, salt: salt) else {
      preconditionFailure("the initializer has checked that bcrypt accepts every password")
    }
    matchingHashes[AuthName(user.name)] = hash
    return Data(hash).base64EncodedString()
  }
}

extension Authpb_Permission {
  fileprivate init(_ permission: AuthFile.Permission) {
    self.init()
    key = Data(permission.key)
    rangeEnd = Data(permission.rangeEnd)
    permType =
      switch permission.access {
      case .read: .read
      case .write: .write
      case .readwrite: .readwrite
      }
  }
}
