// downgrade validate, enable, cancel

import ApusCommandKit
import EtcdAPI
import EtcdClient

enum DowngradeCommand {
  static let spec = CommandSpec(
    "downgrade", "", "Lowers the cluster version for an older etcd", group: .cluster,
    subcommands: [
      CommandSpec(
        "validate", "<TARGET_VERSION>",
        "Checks whether a downgrade to a version is possible",
        action: { call async throws(CommandFailure) in
          try await run(call, .validate, try version(call))
        }),
      CommandSpec(
        "enable", "<TARGET_VERSION>", "Begins a downgrade to a version",
        action: { call async throws(CommandFailure) in
          try await run(call, .enable, try version(call))
        }),
      CommandSpec(
        "cancel", "", "Abandons a downgrade that is under way",
        action: { call async throws(CommandFailure) in try await run(call, .cancel, "") }),
    ])

  private static func version(_ call: Invocation) throws(CommandFailure) -> String {
    guard let version = call.positionals.first else {
      throw .badArguments("TARGET_VERSION not provided")
    }
    guard call.positionals.count == 1 else { throw .badArguments("too many arguments") }
    guard !version.isEmpty else { throw .badArguments("target version not provided") }
    return version
  }

  private static func run(
    _ call: Invocation, _ action: Etcdserverpb_DowngradeRequest.DowngradeAction, _ version: String
  ) async throws(CommandFailure) {
    let session = try await call.connect()
    let response = try await reporting { () async throws(EtcdClientError) in
      try await session.client.downgrade(action, version: version)
    }
    let name = call.path.last?.name ?? ""
    try session.show(
      simple: {
        $0.sentence("Downgrade \(name) success, cluster version \(response.version)")
      }, json: { JSONPrinter.downgrade(response) }, fields: nil, protobuf: response)
  }
}
