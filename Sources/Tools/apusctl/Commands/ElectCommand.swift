// elect

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

enum ElectCommand {
  static let spec = CommandSpec(
    "elect", "<election-name> [proposal]", "Stands in an election among clients, or follows it",
    examples: ["elect scheduler host-1", "elect --listen scheduler"],
    details: """
      Stands in an election among clients, or follows it.

      With a proposal, waits to be elected, prints the key, and stays leader until SIGINT or
      SIGTERM. With --listen, prints the leader's key and proposal whenever either changes.
      """,
    group: .concurrency,
    flags: [.toggle("listen", short: "l", "follow the election without standing in it")],
    action: run)

  /// Seconds until others notice that a candidate is gone.
  private static let sessionTTL: Int64 = 60

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard (1...2).contains(call.positionals.count) else {
      throw .badArguments(
        "elect takes one election name argument and an optional proposal argument")
    }
    let listens = call.flags.bool("listen")
    let election = call.positionals[0]
    guard call.positionals.count == 2 else {
      guard listens else { throw .badArguments("no proposal argument but -l not set") }
      return try await observe(Data(RawText.bytes(election)), try await call.connect())
    }
    if listens { throw .badArguments("proposal given but -l is set") }
    let session = try await call.connect()
    let lost = "elect: session expired"
    try await HeldKey.during(
      election, value: call.positionals[1], ttl: sessionTTL, lost: lost, session
    ) { held async throws(CommandFailure) in
      _ = try await held.show(lost: lost)
      try await held.waitForSignal(lost: lost)
    }
  }

  private static func observe(
    _ election: Data, _ session: Session
  ) async throws(CommandFailure) {
    guard session.format != .table else { throw session.unsupported }
    let interruption = try Interruption()
    do throws(CommandFailure) {
      try await interruption.cancelling { () async throws(CommandFailure) in
        try await reporting { () async throws(EtcdClientError) in
          try await session.client.observeLeader(of: election) { response in
            // The form was checked above.
            try? GetCommand.show(response, session)
          }
        }
      }
    } catch {
      if interruption.isRaised { return }
      throw CommandFailure(CommandFailure.Code.error, "elect: observer lost")
    }
  }
}
