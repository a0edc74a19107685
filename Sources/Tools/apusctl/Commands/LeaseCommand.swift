// lease grant, revoke, timetolive, list, keep-alive

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient

enum LeaseCommand {
  static let spec = CommandSpec(
    "lease", "", "Manages leases, which delete their keys when they expire", group: .keyValue,
    subcommands: [
      CommandSpec(
        "grant", "<ttl>", "Creates a lease that lasts for ttl seconds",
        examples: ["lease grant 60"],
        flags: [.toggle("print-id-only", "print only the ID, whatever --write-out says")],
        action: grant),
      CommandSpec("revoke", "<leaseID>", "Ends a lease and deletes its keys", action: revoke),
      CommandSpec(
        "timetolive", "<leaseID> [options]", "Shows how long a lease has left",
        flags: [.toggle("keys", "also list the lease's keys")], action: timeToLive),
      CommandSpec("list", "", "Prints the ID of each lease", action: list),
      CommandSpec(
        "keep-alive", "[options] <leaseID>", "Renews a lease until the command is interrupted",
        flags: [.toggle("once", "renew the lease once, then exit")],
        action: keepAlive),
    ])

  private static func leaseID(
    _ call: Invocation, missing: String
  ) throws(CommandFailure) -> Int64 {
    guard call.positionals.count == 1 else { throw .badArguments(missing) }
    do throws(GoNumberError) {
      return try GoNumber.int64(call.positionals[0], base: 16)
    } catch {
      throw .badArguments("bad lease ID arg (\(error.description)), expecting ID in Hex")
    }
  }

  @Sendable
  private static func grant(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw .badArguments("lease grant command needs TTL argument")
    }
    var request = Etcdserverpb_LeaseGrantRequest()
    do throws(GoNumberError) {
      request.ttl = try GoNumber.int64(call.positionals[0], base: 10)
    } catch {
      throw .badArguments("bad TTL (\(error.description))")
    }
    let session = try await call.connect()
    let wanted = request
    let response = try await reporting(prefix: "failed to grant lease") {
      () async throws(EtcdClientError) in
      try await session.client.leaseGrant(wanted)
    }
    if call.flags.bool("print-id-only") { return call.console.print(Shown.lease(response.id)) }
    try session.show(
      simple: { $0.leaseGrant(response) }, json: { JSONPrinter.leaseGrant(response) },
      fields: { $0.lease(response.header, id: response.id, ttl: response.ttl) },
      protobuf: response.header)
  }

  @Sendable
  private static func revoke(_ call: Invocation) async throws(CommandFailure) {
    let id = try leaseID(call, missing: "lease revoke command needs 1 argument")
    let session = try await call.connect()
    let response = try await reporting(prefix: "failed to revoke lease") {
      () async throws(EtcdClientError) in
      var request = Etcdserverpb_LeaseRevokeRequest()
      request.id = id
      return try await session.client.leaseRevoke(request)
    }
    try session.show(
      simple: { $0.leaseRevoke(id: id) },
      json: { JSONPrinter.headerOnly(response.header, isPresent: response.hasHeader) },
      fields: { $0.header(response.header) }, protobuf: nil)
  }

  @Sendable
  private static func timeToLive(_ call: Invocation) async throws(CommandFailure) {
    let id = try leaseID(
      call, missing: "lease timetolive command needs lease ID as argument")
    let showsKeys = call.flags.bool("keys")
    let session = try await call.connect()
    let response = try await reporting(code: CommandFailure.Code.badConnection) {
      () async throws(EtcdClientError) in
      var request = Etcdserverpb_LeaseTimeToLiveRequest()
      request.id = id
      request.keys = showsKeys
      return try await session.client.leaseTimeToLive(request)
    }
    try session.show(
      simple: { $0.timeToLive(response, showsKeys: showsKeys) },
      json: { JSONPrinter.timeToLive(response) }, fields: { $0.timeToLive(response) },
      protobuf: response.header)
  }

  @Sendable
  private static func list(_ call: Invocation) async throws(CommandFailure) {
    let session = try await call.connect()
    let response = try await reporting(code: CommandFailure.Code.badConnection) {
      () async throws(EtcdClientError) in
      try await session.client.leaseLeases()
    }
    try session.show(
      simple: { $0.leases(response) }, json: { JSONPrinter.leases(response) },
      fields: { $0.leases(response) }, protobuf: response.header)
  }

  @Sendable
  private static func keepAlive(_ call: Invocation) async throws(CommandFailure) {
    let id = try leaseID(
      call, missing: "lease keep-alive command needs lease ID as argument")
    let session = try await call.connect()
    if call.flags.bool("once") {
      let response = try await reporting(code: CommandFailure.Code.badConnection) {
        () async throws(EtcdClientError) in
        try await session.client.leaseKeepAliveOnce(id: id, CallOptions(isPersistent: true))
      }
      return try show(response, session)
    }
    let stream = try await reporting(code: CommandFailure.Code.badConnection) {
      () async throws(EtcdClientError) in
      try session.client.leaseKeepAlive(id: id)
    }
    while true {
      let response = try await reporting(code: CommandFailure.Code.badConnection) {
        () async throws(EtcdClientError) in
        try await stream.next()
      }
      guard let response else { break }
      try show(response, session)
    }
    if session.format == .simple {
      call.console.print("lease \(Shown.lease(id)) expired or revoked.")
    }
  }

  private static func show(
    _ response: Etcdserverpb_LeaseKeepAliveResponse, _ session: Session
  ) throws(CommandFailure) {
    try session.show(
      simple: { $0.keepAlive(response) }, json: { JSONPrinter.keepAlive(response) },
      fields: { $0.lease(response.header, id: response.id, ttl: response.ttl) },
      protobuf: response.header)
  }
}
