public import ApusBase
public import ApusCompatibility
import ApusStorage
public import EtcdAPI
import FoundationEssentials
import SwiftProtobuf

/// The changes that the log asks for. Each checks first, then changes, then adds what is to be stored;
/// after an error nothing has changed.
extension AuthState {
  public mutating func enable(_ writes: inout [TableWrite]) throws(EtcdError) {
    guard !isEnabled else { return }
    guard let root = users[.root] else { throw .rootUserMissing }
    guard root.rights.isRoot else { throw .rootRoleMissing }
    isEnabled = true
    writes.append(TableWrite(bucket: .auth, key: Self.enabledKey, value: [1]))
  }

  /// - Returns: whether it was on.
  public mutating func disable(_ writes: inout [TableWrite]) -> Bool {
    guard isEnabled else { return false }
    isEnabled = false
    writes.append(TableWrite(bucket: .auth, key: Self.enabledKey, value: [0]))
    countChange(&writes)
    tokensGoodSince = revision
    return true
  }

  // MARK: - Users

  /// - Parameter hash: makes the hash of a password that arrived in clear, as members of etcd 3.4
  ///   propose it.
  /// - Parameter password: nil for a user who has none.
  public mutating func addUser(
    _ name: AuthName, password: RequestedPassword?, hash: (Bytes) throws(EtcdError) -> Bytes,
    _ writes: inout [TableWrite]
  ) throws(EtcdError) {
    guard !name.isEmpty else { throw .userEmpty }
    guard name.fits else { throw .nameTooLong }
    guard users[name] == nil else { throw .userExists }
    var record = UserRecord(name: name)
    if let password {
      record.password = try Self.hash(of: password, hash)
    } else {
      record.hasNoPassword = true
    }
    users[name] = User(record: record, passwordSince: revision + 1, addedAt: revision + 1)
    store(name, &writes)
    countChange(&writes)
  }

  private static func hash(
    of password: RequestedPassword, _ hash: (Bytes) throws(EtcdError) -> Bytes
  ) throws(EtcdError) -> Bytes {
    if !password.clear.isEmpty, password.hashed.isEmpty { return try hash(password.clear) }
    guard let decoded = Data(base64Encoded: Data(password.hashed)) else { throw .noPasswordUser }
    return Bytes(decoded)
  }

  public mutating func deleteUser(
    _ name: AuthName, _ writes: inout [TableWrite]
  ) throws(EtcdError) {
    if isEnabled, name == .root { throw .invalidAuthManagement }
    guard users.removeValue(forKey: name) != nil else { throw .userNotFound }
    store(name, &writes)
    countChange(&writes)
    tokensGoodSince = revision
  }

  public mutating func changePassword(
    of name: AuthName, to password: RequestedPassword,
    hash: (Bytes) throws(EtcdError) -> Bytes, _ writes: inout [TableWrite]
  ) throws(EtcdError) {
    guard let user = users[name]?.record else { throw .userNotFound }
    users[name]?.record.password = user.hasNoPassword ? [] : try Self.hash(of: password, hash)
    users[name]?.passwordSince = revision + 1
    store(name, &writes)
    countChange(&writes)
    tokensGoodSince = revision
  }

  public mutating func grantRole(
    _ role: AuthName, toUser name: AuthName, _ writes: inout [TableWrite]
  ) throws(EtcdError) {
    guard let granted = users[name]?.record.roles else { throw .userNotFound }
    guard role == .root || roles[role] != nil else { throw .roleNotFound }
    guard !granted.contains(role) else { return }
    users[name]?.record.roles = (granted + [role]).sorted()
    refresh(name)
    store(name, &writes)
    countChange(&writes)
  }

  public mutating func revokeRole(
    _ role: AuthName, fromUser name: AuthName, _ writes: inout [TableWrite]
  ) throws(EtcdError) {
    if isEnabled, name == .root, role == .root { throw .invalidAuthManagement }
    guard users[name] != nil else { throw .userNotFound }
    guard removeRole(role, fromUser: name, &writes) else { throw .roleNotGranted }
    countChange(&writes)
  }

  /// - Returns: whether the user had it.
  private mutating func removeRole(
    _ role: AuthName, fromUser name: AuthName, _ writes: inout [TableWrite]
  ) -> Bool {
    guard let granted = users[name]?.record.roles else { return false }
    let kept = granted.filter { $0 != role }
    guard kept.count < granted.count else { return false }
    users[name]?.record.roles = kept
    refresh(name)
    store(name, &writes)
    return true
  }

  // MARK: - Roles

  public mutating func addRole(
    _ name: AuthName, _ writes: inout [TableWrite]
  ) throws(EtcdError) {
    guard !name.isEmpty else { throw .roleEmpty }
    guard name.fits else { throw .nameTooLong }
    guard roles[name] == nil else { throw .roleExists }
    roles[name] = Authpb_Role.with { $0.name = Data(name.bytes) }
    storeRole(name, &writes)
    countChange(&writes)
  }

  public mutating func deleteRole(
    _ name: AuthName, _ writes: inout [TableWrite]
  ) throws(EtcdError) {
    if isEnabled, name == .root { throw .invalidAuthManagement }
    guard roles.removeValue(forKey: name) != nil else { throw .roleNotFound }
    storeRole(name, &writes)
    rightsOfRole[name] = nil
    for user in holders(of: name).sorted() { _ = removeRole(name, fromUser: user, &writes) }
    countChange(&writes)
  }

  public mutating func grantPermission(
    _ permission: Authpb_Permission?, toRole name: AuthName, rules: Behaviour = .complete,
    _ writes: inout [TableWrite]
  ) throws(EtcdError) {
    guard let permission else { throw .permissionNotGiven }
    if rules.refusesEmptyPermissions { try Self.checkRange(permission) }
    guard var permissions = roles[name]?.keyPermission else { throw .roleNotFound }
    var new = Authpb_Permission()
    new.permType = permission.permType
    new.key = permission.key
    new.rangeEnd = permission.rangeEnd
    // Of several with one key only the first is looked at, as in etcd. Anything else would make
    // members differ, so the proposer makes up for it (`AuthService.grantPermission`).
    let key = Bytes(new.key)
    let position =
      permissions.firstIndex { !Bytes($0.key).precedes(key) } ?? permissions.count
    if position < permissions.count, permissions[position].key == new.key,
      permissions[position].rangeEnd == new.rangeEnd
    {
      permissions[position].permType = new.permType
    } else {
      // Behind those of the same key.
      let end = permissions.firstIndex { key.precedes(Bytes($0.key)) } ?? permissions.count
      permissions.insert(new, at: end)
    }
    roles[name]?.keyPermission = permissions
    storeRole(name, &writes)
    permissionsChanged(ofRole: name)
    countChange(&writes)
  }

  /// Whether a permission can be granted: it names a key, and at least one.
  public static func checkRange(_ permission: Authpb_Permission) throws(EtcdError) {
    guard !permission.key.isEmpty else { throw .invalidAuthManagement }
    if case .span(let start, let end) = KeyRange(
      key: Bytes(permission.key), rangeEnd: Bytes(permission.rangeEnd)),
      !start.precedes(end)
    {
      throw .invalidAuthManagement
    }
  }

  public mutating func revokePermission(
    key: Bytes, rangeEnd: Bytes, ofRole name: AuthName, _ writes: inout [TableWrite]
  ) throws(EtcdError) {
    guard let permissions = roles[name]?.keyPermission else { throw .roleNotFound }
    let kept = permissions.filter { Bytes($0.key) != key || Bytes($0.rangeEnd) != rangeEnd }
    guard kept.count < permissions.count else { throw .permissionNotGranted }
    roles[name]?.keyPermission = kept
    storeRole(name, &writes)
    permissionsChanged(ofRole: name)
    countChange(&writes)
  }

  // MARK: - To be stored

  private mutating func countChange(_ writes: inout [TableWrite]) {
    revision += 1
    writes.append(revisionWrite)
  }

  /// The revision as the file holds it.
  public var revisionWrite: TableWrite {
    TableWrite(bucket: .auth, key: Self.revisionKey, value: revision.bigEndianBytes)
  }

  private func store(_ name: AuthName, _ writes: inout [TableWrite]) {
    writes.append(
      TableWrite(bucket: .authUsers, key: name.bytes, value: users[name]?.record.encoded))
  }

  private func storeRole(_ name: AuthName, _ writes: inout [TableWrite]) {
    let value = roles[name].map { Self.encoded($0) }
    writes.append(TableWrite(bucket: .authRoles, key: name.bytes, value: value))
  }

  private static func encoded(_ message: some SwiftProtobuf.Message) -> Bytes {
    do {
      return try message.serializedBytes()
    } catch {
      // Only a required field that is missing makes encoding fail; these messages have none.
      preconditionFailure("a record of users and roles cannot be encoded: \(error)")
    }
  }
}
