// make-mirror

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

enum MirrorCommand {
  static let spec = CommandSpec(
    "make-mirror", "[options] <destination>", "Makes a mirror at the destination etcd cluster",
    details: """
      Makes a mirror at the destination etcd cluster.

      Copies the existing keys, then replicates changes until it is interrupted. Leases are not
      copied. The number of copied keys is printed every 30 seconds.
      """,
    group: .utility,
    flags: [
      FlagSpec("prefix", .string, "", "Key-value prefix to mirror"),
      FlagSpec(
        "rev", .int64, "0", "Specify the kv revision to start to mirror; nothing older is copied"),
      FlagSpec(
        "max-txn-ops", .int64, "128",
        "Maximum number of operations permitted in a transaction during syncing updates"),
      FlagSpec(
        "dest-prefix", .string, "",
        "destination prefix to mirror a prefix to a different prefix in the destination cluster"),
      .toggle("no-dest-prefix", "mirror key-values to the root of the destination cluster"),
      FlagSpec("dest-cert", .string, "", "client certificate file for the destination cluster"),
      FlagSpec(
        "dest-key", .string, "", "key file of the client certificate for the destination cluster"),
      FlagSpec(
        "dest-cacert", .string, "",
        "verify the destination's server certificates with this CA bundle"),
      FlagSpec(
        "dest-insecure-transport", .bool, "true",
        "Disable transport security for client connections"),
      FlagSpec(
        "dest-user", .string, "",
        "Destination username[:password] for authentication (prompt if password is not supplied)"),
      FlagSpec("dest-password", .string, "", "Destination password for authentication"),
    ], action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw .badArguments("make-mirror takes one destination argument")
    }
    let flags = call.flags
    if flags.bool("no-dest-prefix"), !flags.string("dest-prefix").isEmpty {
      throw .badArguments(
        "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one")
    }
    let prefix = Data(RawText.bytes(flags.string("prefix")))
    let given = Data(RawText.bytes(flags.string("dest-prefix")))
    let session = try await call.connect()
    let mirror = Mirror(
      source: session.client, destination: try await destination(call), prefix: prefix,
      destinationPrefix: flags.bool("no-dest-prefix") || !given.isEmpty ? given : prefix,
      operationsMax: max(Int(clamping: flags.int64("max-txn-ops")), 1))
    let progress = Task.detached {
      while (try? await Task.sleep(for: .seconds(30))) != nil {
        call.console.print("\(mirror.copied)")
      }
    }
    defer { progress.cancel() }
    let revision = flags.int64("rev")
    try await reporting { () async throws(EtcdClientError) in
      let start = revision > 1 ? revision : try await mirror.copy() + 1
      try await mirror.follow(from: start)
    }
  }

  /// A client of the cluster that gets the copy.
  private static func destination(_ call: Invocation) async throws(CommandFailure) -> EtcdClient {
    let flags = call.flags
    var options = try Session.options(flags)
    options.requestTimeout = nil
    options.tls = try Session.tls(
      certificate: flags.string("dest-cert"), key: flags.string("dest-key"),
      roots: flags.string("dest-cacert"), isAsked: !flags.bool("dest-insecure-transport"))
    options.credentials = try call.identity(
      user: flags.string("dest-user"), password: flags.string("dest-password"),
      prompt: "Destination Password: ")
    let client = try Session.client([call.positionals[0]], options).client
    try await reporting(code: CommandFailure.Code.badConnection) {
      () async throws(EtcdClientError) in
      if case .password = client.configuration.credentials {
        try await client.logIn(timeout: flags.duration("dial-timeout"))
      }
    }
    return client
  }
}
