// The member that a command acts on.

import ApusCommandKit
import EtcdAPI
import EtcdClient

enum MemberChoice {
  case id(UInt64)
  case name(String)

  /// A name needs a flag, because one such as `db1` is also a valid ID.
  static let flag = FlagSpec("name", .string, "", "choose the member by name instead of by ID")

  /// - Parameter readID: reads the argument. Each command of etcdctl has its own error texts.
  init(
    _ call: Invocation, readID: (Invocation) throws(CommandFailure) -> UInt64
  ) throws(CommandFailure) {
    guard call.flags.isSet("name") else {
      self = .id(try readID(call))
      return
    }
    guard call.positionals.isEmpty else {
      throw .badArguments("give either a member ID or --name, not both")
    }
    self = .name(call.flags.string("name"))
  }

  func resolve(_ session: Session) async throws(CommandFailure) -> UInt64 {
    switch self {
    case .id(let id): return id
    case .name(let name):
      let list = try await reporting { () async throws(EtcdClientError) in
        try await session.client.memberList(linearizable: true)
      }.ofMembers()
      guard let member = try list.members.find(name) else {
        throw .badArguments("no member is named \(name); there are \(list.members.labels)")
      }
      return member.id
    }
  }
}
