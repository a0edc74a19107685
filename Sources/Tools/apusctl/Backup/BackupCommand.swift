// backup accept-loss, backup check, backup snapshot and backup reconfigure

import ApusBackup
import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient

enum BackupCommand {
  static let spec = CommandSpec(
    "backup", "<subcommand>", "Checks and controls the cluster's continuous backup",
    group: .cluster,
    subcommands: [
      subcommand("accept-loss", .acceptLoss, "Stops reporting that the target has lost files"),
      subcommand(
        "check", .check, "Writes a marker through the cluster and reads it back from the backup"),
      subcommand(
        "reconfigure", .reconfigure, "Makes the members' key and retention those of the backup"),
      subcommand("snapshot", .snapshot, "Archives a full snapshot now and reads it back"),
    ], needsWholeName: true)

  private static let ignoreMissing = FlagSpec.toggle(
    "ignore-missing-members", "proceed although some members do not report their settings")

  private static func subcommand(_ name: String, _ action: BackupRequest.Action, _ summary: String)
    -> CommandSpec
  {
    CommandSpec(
      name, "[options]", summary,
      flags: [FlagSpec("timeout", .duration, "30m0s", "how long to wait for the members")]
        + (action == .reconfigure ? [ignoreMissing] : []),
      action: { (call) async throws(CommandFailure) in try await run(action, call) })
  }

  private static func run(_ action: BackupRequest.Action, _ call: Invocation)
    async throws(CommandFailure)
  {
    guard call.positionals.isEmpty else {
      throw .badArguments("this command takes no arguments. The members use their --backup-to")
    }
    let session = try await call.connect()
    guard [.simple, .json].contains(session.format) else { throw session.unsupported }
    let operation = try await BackupOperation(
      try await BackupMembers(session), timeout: call.flags.duration("timeout"))
    if action == .reconfigure {
      let changes = try operation.planReconfiguration(
        ignoresMissing: call.flags.bool(ignoreMissing.name))
      // A member without a quorum must not decide for the cluster.
      _ = try await writeMarker(session.client, at: operation.endpoint)
      for change in changes { call.console.printError("Adopting the setting of \(change).") }
      try await operation.reconfigure()
    }
    if action == .acceptLoss {
      for loss in try await operation.acceptLosses() {
        call.console.printError("Accepted that \(loss).")
      }
    }
    let takesSnapshot = action == .snapshot || action == .reconfigure
    var marker = try await writeMarker(session.client, at: operation.endpoint)
    if takesSnapshot {
      try await operation.snapshot(through: marker.index) { call.console.printError("\($0).") }
      // A pass that has reached the first marker may have begun at the previous snapshot.
      marker = try await writeMarker(session.client, at: operation.endpoint)
    }
    let report = try await operation.check(
      through: marker.index, toleratesConflict: action == .snapshot)
    for warning in try await operation.warnings(toleratesLoss: takesSnapshot) {
      call.console.printError("Warning: \(warning).")
    }

    let json: JSONValue = [
      "history": .string(report.history), "revision": .int(marker.revision),
      "raftIndex": .int(marker.index), "snapshotRaftIndex": .int(report.snapshotIndex),
    ]
    let text =
      (takesSnapshot ? "Archived a full snapshot. " : "")
      + "Revision \(marker.revision) was read back from history \(report.history) (\(report.settings))."
    call.console.print(session.format == .json ? json.goText : text.printable)
  }

  /// Listing the alarms adds an entry to the Raft log. It changes no key, and works without space.
  private static func writeMarker(_ client: EtcdClient, at endpoint: Endpoint)
    async throws(CommandFailure) -> (index: LogIndex, revision: Int64)
  {
    try await reporting { () async throws(EtcdClientError) in
      let before = try await client.status(endpoint: endpoint)
      let marker = try await client.alarm(
        Etcdserverpb_AlarmRequest(), CallOptions(endpoint: endpoint))
      let after = try await client.status(endpoint: endpoint)
      return (max(after.raftIndex, before.raftIndex + 1), marker.header.revision)
    }
  }
}
