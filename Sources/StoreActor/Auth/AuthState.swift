public import ApusBase
import ApusStorage
public import EtcdAPI
import FoundationEssentials
import SwiftProtobuf

/// Users, roles and permissions, and whether they are asked for.
///
/// A value that every member reaches by applying the same entries. What a user may do is worked out
/// when users or roles change, not when a request asks.
public struct AuthState: Sendable {
  public enum Access: Sendable {
    case read
    case write
  }

  /// What a role grants, or what a user's roles add up to.
  struct Rights: Equatable, Sendable {
    var isRoot = false
    var read = KeyIntervals()
    var write = KeyIntervals()
  }

  struct User: Sendable {
    var record: UserRecord
    var rights = Rights()
    /// The revision at which this member saw the password set, or 0. It is not stored, and
    /// so differs between members: it must never decide how an entry is applied.
    var passwordSince: UInt64
    /// The same for the addition of the user.
    var addedAt: UInt64 = 0
  }

  /// Any password may have changed up to this revision, at which the users were read from the store.
  private var loadedRevision: UInt64 = 0

  package static let enabledKey = Bytes("authEnabled".utf8)
  package static let revisionKey = Bytes("authRevision".utf8)

  public internal(set) var isEnabled = false
  /// Counts changes, as etcd counts them. The first revision is 1.
  public internal(set) var revision: UInt64 = 1
  /// No simple token has ended by a change since this one. Not stored, as no entry is applied by it.
  var tokensGoodSince: UInt64 = 1
  var users: [AuthName: User] = [:]
  var roles: [AuthName: Authpb_Role] = [:]
  /// A role without permissions may be missing.
  var rightsOfRole: [AuthName: Rights] = [:]

  public init() {}

  /// Takes up what the store's file holds.
  /// - Parameter revision: 0 if the file has none yet.
  public init(
    isEnabled: Bool, revision: UInt64, users: [UserRecord], roles: [Authpb_Role]
  ) {
    self.isEnabled = isEnabled
    self.revision = max(1, revision)
    tokensGoodSince = self.revision
    for role in roles { self.roles[AuthName(Bytes(role.name))] = role }
    for user in users { self.users[user.name] = User(record: user, passwordSince: 0) }
    loadedRevision = self.revision
    rightsOfRole = self.roles.mapValues(Self.rights)
    for name in self.users.keys { refresh(name) }
  }

  // MARK: - Questions

  /// Whether the caller may do what only root may.
  public func checkAdmin(_ caller: AuthCaller) throws(EtcdError) {
    guard isEnabled, !caller.isTrusted else { return }
    guard !caller.name.isEmpty else { throw .userEmpty }
    guard let user = users[caller.name] else { throw .userNotFound }
    guard user.rights.isRoot else { throw .permissionDenied }
  }

  public func isAdmin(_ caller: AuthCaller) -> Bool {
    !isEnabled || caller.isTrusted || users[caller.name]?.rights.isRoot == true
  }

  /// Whether the caller may read or write all keys of a range.
  public func check(
    _ caller: AuthCaller, _ access: Access, _ range: KeyRange
  ) throws(EtcdError) {
    guard isEnabled, !caller.isTrusted else { return }
    guard !caller.isAnonymous else { throw .userEmpty }
    guard isStillKnown(caller) else { throw .authRevisionOld }
    guard let rights = users[caller.name]?.rights else { throw .permissionDenied }
    guard !rights.isRoot else { return }
    let allowed = access == .read ? rights.read : rights.write
    guard allowed.covers(range) else { throw .permissionDenied }
  }

  /// A read's caller is named before the member has caught up; etcd does that afterwards (`Range` in v3_server.go).
  private func isStillKnown(_ caller: AuthCaller) -> Bool {
    switch caller.proof {
    case .revision: caller.revision >= revision
    case .simpleToken: caller.revision >= tokensGoodSince
    case .certificate: true
    }
  }

  /// Whether the password with which a signed token was obtained is known to be changed or deleted.
  ///
  /// - Parameter passwordID: as the token names it, which those of etcd do not. It decides only about
  ///   changes that this member has not seen, because etcd 3.4 left a different salt on each member.
  public func hasRevoked(tokenOf caller: AuthCaller, passwordID: String?) -> Bool {
    guard caller.revision < revision else { return false }
    guard let since = users[caller.name]?.passwordSince, since <= caller.revision else {
      return true
    }
    guard caller.revision < loadedRevision, let passwordID else { return false }
    return passwordID != self.passwordID(of: caller.name)
  }

  /// The caller as if it had just logged in, if its password has provably not changed. Clients do not
  /// repeat a refused watch, so a change of another user must not refuse one that they resume.
  func renewed(_ caller: AuthCaller) -> AuthCaller {
    guard !caller.isAnonymous, !hasRevoked(tokenOf: caller, passwordID: nil),
      !mayHaveRevoked(tokenOf: caller, passwordID: nil)
    else { return caller }
    return AuthCaller(established: caller.name, proof: caller.proof)
  }

  /// Whether the user who logged in has been deleted since, even if its name is in use again.
  public func hasDeleted(_ caller: AuthCaller) -> Bool {
    caller.revision < revision && users[caller.name]?.addedAt ?? .max > caller.revision
  }

  /// Whether a signed token that does not name its password is older than what this member knows.
  public func mayHaveRevoked(tokenOf caller: AuthCaller, passwordID: String?) -> Bool {
    passwordID == nil && !caller.isAnonymous && caller.revision < loadedRevision
  }

  /// Changes whenever a password is set. It depends only on the salt, so nobody can test guesses
  /// against it, and it needs no key, which a member that only verifies tokens would lack.
  public func passwordID(of name: AuthName) -> String {
    // bcrypt's text ends with 31 characters that depend on the password.
    let salt = (users[name]?.record.password ?? []).dropLast(31)
    return Bytes(salt.withUnsafeBytes { SHA256Stream.hash($0) }.prefix(12)).base64
  }

  /// What a login needs to know of a user.
  /// - Throws: if nobody can log in under that name.
  public func passwordHash(of name: AuthName) throws(EtcdError) -> Bytes {
    guard isEnabled else { throw .authNotEnabled }
    guard let user = users[name]?.record else { throw .authFailed }
    guard !user.hasNoPassword else { throw .noPasswordUser }
    return user.password
  }

  func hasPassword(_ name: AuthName) -> Bool {
    users[name].map { !$0.record.hasNoPassword } ?? false
  }

  public func user(_ name: AuthName) -> UserRecord? { users[name]?.record }

  /// In byte order.
  public var userNames: [String] { users.keys.sorted().map(\.text) }
  public var roleNames: [String] { roles.keys.sorted().map(\.text) }

  /// Sorted.
  public func roles(ofUser name: AuthName) throws(EtcdError) -> [String] {
    guard let user = users[name] else { throw .userNotFound }
    return user.record.roles.map(\.text)
  }

  public func hasRole(_ caller: AuthCaller, _ role: AuthName) -> Bool {
    users[caller.name]?.record.roles.contains(role) ?? false
  }

  /// Sorted by key. Root's role may do everything, whatever was granted to it.
  public func permissions(ofRole name: AuthName) throws(EtcdError) -> [Authpb_Permission] {
    guard let role = roles[name] else { throw .roleNotFound }
    guard name != .root else {
      return [
        .with {
          $0.permType = .readwrite
          $0.rangeEnd = Data([0])
        }
      ]
    }
    return role.keyPermission
  }

  // MARK: - Rights

  /// Works out anew what a user may do.
  mutating func refresh(_ name: AuthName) {
    guard let held = users[name]?.record.roles else { return }
    let granted = held.compactMap { rightsOfRole[$0] }
    users[name]?.rights = Rights(
      isRoot: held.contains(.root), read: KeyIntervals(unionOf: granted.map(\.read)),
      write: KeyIntervals(unionOf: granted.map(\.write)))
  }

  mutating func permissionsChanged(ofRole role: AuthName) {
    rightsOfRole[role] = roles[role].map(Self.rights)
    for name in holders(of: role) { refresh(name) }
  }

  func holders(of role: AuthName) -> [AuthName] {
    users.compactMap { $1.record.roles.contains(role) ? $0 : nil }
  }

  private static func rights(of role: Authpb_Role) -> Rights {
    func keys(_ type: Authpb_Permission.TypeEnum) -> KeyIntervals {
      let granted = role.keyPermission.filter { $0.permType == type || $0.permType == .readwrite }
      return KeyIntervals(
        granted.map { KeyRange(key: Bytes($0.key), rangeEnd: Bytes($0.rangeEnd)) })
    }
    return Rights(read: keys(.read), write: keys(.write))
  }
}
