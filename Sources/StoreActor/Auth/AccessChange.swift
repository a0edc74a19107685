import ApusBase
import EtcdAPI
import FoundationEssentials
import RaftActor

/// An applied change of users or roles, with the message and the field names of etcd's log line
/// (auth/store.go), on which operators' alerts match.
public struct AccessChange: Sendable {
  public let message: String
  public let fields: [(String, String)]
  /// The roles that the user has now, under the name of their field.
  public private(set) var roles: (name: String, value: [String])?

  /// - Parameter auth: the state after the entry.
  init?(_ entry: Entry, _ auth: AuthState) {
    let entry = entry.withoutUnknownFields ?? entry
    guard case .request(let envelope) = try? EntryPayload(entry.data), let kind = envelope.kind,
      let request = try? AuthRequest(Bytes(entry.data[envelope.payload]))
    else { return nil }
    func text(_ bytes: some Collection<UInt8>) -> String { String(decoding: bytes, as: UTF8.self) }
    let (user, role) = (("user-name", text(request[1])), ("role-name", text(request[1])))
    let line: (message: String, fields: [(String, String)], roles: String?)
    switch kind {
    case .authEnable: line = ("enabled authentication", [], nil)
    case .authDisable: line = ("disabled authentication", [], nil)
    case .authUserAdd: line = ("added a user", [user], nil)
    case .authUserDelete: line = ("deleted a user", [user], nil)
    case .authUserChangePassword: line = ("changed a password of a user", [user], "user-roles")
    case .authUserGrantRole:
      line = (
        "granted a role to a user", [user, ("added-role-name", text(request[2]))], "user-roles"
      )
    case .authUserRevokeRole:
      let revoked = ("revoked-role-name", text(request[2]))
      line = ("revoked a role from a user", [user, revoked], "new-user-roles")
    case .authRoleAdd: line = ("created a role", [role], nil)
    case .authRoleDelete: line = ("deleted a role", [role], nil)
    case .authRoleGrantPermission:
      let granted: Authpb_Permission = (try? request.message(2)) ?? Authpb_Permission()
      let access = ("permission-name", "\(granted.permType)".uppercased())
      let range = [("key", text(granted.key)), ("range-end", text(granted.rangeEnd))]
      // etcd calls the role a user here.
      line = ("granted/updated a permission to a user", [user, access] + range, nil)
    case .authRoleRevokePermission:
      let range = [("key", text(request[2])), ("range-end", text(request[3]))]
      line = ("revoked a permission on range", [role] + range, nil)
    default: return nil
    }
    message = line.message
    fields = line.fields + [("user", envelope.caller.name.text)]
    roles = line.roles.map { ($0, (try? auth.roles(ofUser: request.name(1))) ?? []) }
  }
}
