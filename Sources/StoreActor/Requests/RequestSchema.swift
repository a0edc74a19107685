public import RaftActor

/// The fields of the protobuf messages that travel from a client into the Raft log (protos/rpc.proto).
public enum RequestSchema: Int, CaseIterable, Sendable {
  case range, put, deleteRange, txn, comparison, operation, compaction
  case leaseGrant, leaseRevoke, alarm
  case empty, name, userAndRole, newUser, userOptions, newPassword, grant, permission, revocation

  enum Content { case integer, enumeration, bool, bytes, text, message }

  /// How often a field occurs in the canonical encoding.
  enum Presence {
    /// Once, unless it is a scalar with the default value.
    case single
    case list
    /// It belongs to the message's `oneof`, whose chosen field is written even if it is zero. The
    /// fields of a `oneof` must have consecutive numbers.
    case choice
  }

  struct Field {
    let content: Content
    var presence = Presence.single
    /// The schema of a field whose content is a message.
    var nested = RequestSchema.empty

    static var integer: Field { Field(content: .integer) }
    static var enumeration: Field { Field(content: .enumeration) }
    static var bool: Field { Field(content: .bool) }
    static var bytes: Field { Field(content: .bytes) }
    static var text: Field { Field(content: .text) }
    static func choice(_ content: Content) -> Field { Field(content: content, presence: .choice) }

    static func message(_ schema: RequestSchema, _ presence: Presence = .single) -> Field {
      Field(content: .message, presence: presence, nested: schema)
    }

    var isVarint: Bool { content == .integer || content == .enumeration || content == .bool }
  }

  private static let definitions = allCases.map(\.definition)

  /// By their numbers.
  var fields: [Int: Field] { Self.definitions[rawValue] }

  private var definition: [Int: Field] {
    switch self {
    case .range:
      [
        1: .bytes, 2: .bytes, 3: .integer, 4: .integer, 5: .enumeration, 6: .enumeration, 7: .bool,
        8: .bool, 9: .bool, 10: .integer, 11: .integer, 12: .integer, 13: .integer,
      ]
    case .put: [1: .bytes, 2: .bytes, 3: .integer, 4: .bool, 5: .bool, 6: .bool]
    case .deleteRange: [1: .bytes, 2: .bytes, 3: .bool]
    case .txn:
      [
        1: .message(.comparison, .list), 2: .message(.operation, .list),
        3: .message(.operation, .list),
      ]
    case .comparison:
      [
        1: .enumeration, 2: .enumeration, 3: .bytes, 4: .choice(.integer), 5: .choice(.integer),
        6: .choice(.integer), 7: .choice(.bytes), 8: .choice(.integer), 64: .bytes,
      ]
    case .operation:
      [
        1: .message(.range, .choice), 2: .message(.put, .choice),
        3: .message(.deleteRange, .choice), 4: .message(.txn, .choice),
      ]
    case .compaction: [1: .integer, 2: .bool]
    case .leaseGrant: [1: .integer, 2: .integer]
    case .leaseRevoke: [1: .integer]
    case .alarm: [1: .enumeration, 2: .integer, 3: .enumeration]
    case .empty: [:]
    case .name: [1: .text]
    case .userAndRole: [1: .text, 2: .text]
    case .newUser: [1: .text, 2: .text, 3: .message(.userOptions), 4: .text]
    case .userOptions: [1: .bool]
    case .newPassword: [1: .text, 2: .text, 3: .text]
    case .grant: [1: .text, 2: .message(.permission)]
    case .permission: [1: .enumeration, 2: .bytes, 3: .bytes]
    case .revocation: [1: .text, 2: .bytes, 3: .bytes]
    }
  }
}

extension InternalRequestEnvelope.Kind {
  /// Nil for the requests that only members write.
  public var schema: RequestSchema? {
    switch self {
    case .range: .range
    case .put: .put
    case .deleteRange: .deleteRange
    case .txn: .txn
    case .compaction: .compaction
    case .leaseGrant: .leaseGrant
    case .leaseRevoke: .leaseRevoke
    case .alarm: .alarm
    case .authEnable, .authDisable, .authStatus, .authUserList, .authRoleList: .empty
    case .authUserDelete, .authUserGet, .authRoleAdd, .authRoleDelete, .authRoleGet: .name
    case .authUserGrantRole, .authUserRevokeRole: .userAndRole
    case .authUserAdd: .newUser
    case .authUserChangePassword: .newPassword
    case .authRoleGrantPermission: .grant
    case .authRoleRevokePermission: .revocation
    case .authenticate, .leaseCheckpoint, .clusterVersionSet, .clusterMemberAttributesSet,
      .downgradeInfoSet, .downgradeVersionTest:
      nil
    }
  }
}
