// move-leader

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient

enum MoveLeaderCommand {
  static let spec = CommandSpec(
    "move-leader", "<transferee-member-id>",
    "Makes another member the leader", group: .cluster, flags: [MemberChoice.flag], action: run)

  private static func memberID(_ call: Invocation) throws(CommandFailure) -> UInt64 {
    guard call.positionals.count == 1 else {
      throw .badArguments("move-leader command needs 1 argument")
    }
    do throws(GoNumberError) {
      return try GoNumber.uint64(call.positionals[0], base: 16)
    } catch {
      throw .badArguments(error.description)
    }
  }

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let choice = try MemberChoice(call, readID: memberID)
    let session = try await call.connect()
    let target = try await choice.resolve(session)
    let (leader, endpoint) = try await leader(session)
    let response = try await reporting { () async throws(EtcdClientError) in
      try await session.client.moveLeader(to: target, CallOptions(endpoint: endpoint))
    }
    try session.show(
      simple: { _ in },
      json: { JSONPrinter.headerOnly(response.header, isPresent: response.hasHeader) },
      fields: nil, protobuf: response)
    if session.format == .simple {
      call.console.print(
        "Leadership transferred from \(leader.hex) to \(target.hex)")
    }
  }

  /// The leader, and its endpoint among those given.
  private static func leader(
    _ session: Session
  ) async throws(CommandFailure) -> (id: UInt64, Endpoint) {
    for endpoint in session.endpoints {
      let status = try await reporting { () async throws(EtcdClientError) in
        try await session.client.status(endpoint: endpoint)
      }
      if status.leader == status.header.memberID { return (status.leader, endpoint) }
    }
    let given = session.endpoints.map(\.description).joined(separator: " ")
    throw .badArguments("no leader endpoint given at [\(given)]")
  }
}
