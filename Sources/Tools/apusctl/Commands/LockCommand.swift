// lock

import ApusBase
import ApusCommandKit
import EtcdClient

enum LockCommand {
  static let spec = CommandSpec(
    "lock", "<lockname> [exec-command arg1 arg2 ...]", "Waits for a lock and holds it",
    examples: ["lock migration -- ./migrate.sh"],
    details: """
      Waits for a lock and holds it.

      Without a command, the lock is held until SIGINT or SIGTERM. A command runs with ETCD_LOCK_KEY
      and ETCD_LOCK_REV in its environment, and lock exits with the command's exit code. Insert '--'
      before a command with flags: lock <lockname> -- <command> -x.

      SIGINT and SIGTERM are passed on to the command, and the lock is held until it has exited.
      If the lease is revoked or cannot be renewed, or if this process is killed, the command and
      its descendants receive SIGTERM, then SIGKILL before the lease can expire.
      """,
    group: .concurrency,
    flags: [
      FlagSpec("ttl", .int64, "10", "seconds after which the lock is released if this process dies")
    ], action: run)

  private static let expired = "session expired"

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard let name = call.positionals.first else {
      throw .badArguments("lock takes a lock name argument and an optional command to execute")
    }
    let command = Array(call.positionals.dropFirst())
    let session = try await call.connect()
    try await HeldKey.during(
      name, ttl: call.flags.int64("ttl"), lost: "mutex: session is expired", session
    ) { held async throws(CommandFailure) in
      guard command.isEmpty else { return try execute(command, held) }
      guard try await held.show(lost: expired) else {
        throw CommandFailure(CommandFailure.Code.error, "lock lost on init")
      }
      try await held.waitForSignal(lost: expired)
    }
  }

  /// As in etcdctl, variables of these names that are there already win: those of an outer lock.
  private static func execute(_ command: [String], _ held: HeldKey) throws(CommandFailure) {
    let lock = held.key
    let variables = [
      "ETCD_LOCK_KEY=" + RawText.string(lock.key), "ETCD_LOCK_REV=\(lock.revision)",
    ]
    let end = try held.run(command, variables: variables, lost: expired)
    guard let reason = end.failure else { return }
    throw CommandFailure(end.exitCode, reason)
  }
}
