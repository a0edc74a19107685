// undo

import ApusBackup
import ApusBase
import ApusCommandKit
import ApusSnapshotCommands
import EtcdAPI
import EtcdClient
import FoundationEssentials
import Glibc

enum UndoCommand {
  static let spec = CommandSpec(
    "undo", "--prefix <prefix> (--to-revision <revision> | --to-time <time>) [options]",
    "Puts the keys with a prefix back to how they were",
    details: """
      Puts the keys with a prefix back to how they were.

      Deleted and changed keys are written as new revisions, and keys that were created since are
      deleted. The command shows these changes, and writes them only with --yes or after
      confirmation on a terminal. It skips keys that change while it runs.
      """,
    group: .keyValue,
    flags: [
      FlagSpec("prefix", .string, "", "prefix of the keys; can be given several times").required,
      FlagSpec("from", .string, "", "URL of the backup to use instead of the cluster's history"),
      .toggle("yes", short: "y", "write without asking"),
      .toggle("drop-expired-leases", "restore keys whose lease has expired, without a lease"),
    ] + RestorePoint.flags + BackupSource.replayFlags, needsWholeName: true, action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let point = try point(call)
    let session = try await call.connect()
    guard [.simple, .json].contains(session.format) else { throw session.unsupported }
    var plan = try await plan(call, to: point, session)
    let isJSON = session.format == .json
    defer { if isJSON { call.console.print(plan.json) } }
    if !isJSON { plan.preview(on: call.console) }

    let planned = plan.indices(in: .planned)
    if !planned.isEmpty {
      var writer = try await checkedWriter(for: plan, call, session)
      if !call.flags.bool("yes") {
        guard !isJSON, isConfirmed(call.console) else {
          call.console.printError("Nothing was written. Add --yes to write these changes.")
          return
        }
        // The operator may have taken minutes to answer.
        writer = try await checkedWriter(for: plan, call, session)
      }
      defer { if !isJSON { plan.summarise(planned, on: call.console) } }
      do {
        try await writer.write(&plan)
      } catch {
        // A relative time would mean another revision in the next run.
        var failure = CommandFailure(error)
        failure.message =
          "\(error). To write the rest, \(error.exceedsQuota ? "have the quota raised and " : "")"
          + "run the command again with --to-revision \(plan.revision)"
        throw failure
      }
    }
    let missed = plan.changes.count {
      [.changedMeanwhile, .tooLarge, .permissionDenied].contains($0.state)
    }
    guard missed == 0 else {
      throw CommandFailure(
        CommandFailure.Code.error,
        "\(missed) of the keys changed meanwhile, are too large or may not be written, and "
          + "were left as they are")
    }
  }

  /// Throws if the result is known not to fit.
  private static func checkedWriter(for plan: UndoPlan, _ call: Invocation, _ session: Session)
    async throws(CommandFailure) -> UndoWriter
  {
    var quotas = try await QuotaForecast(session.client, prefixes: prefixes(call))
    let schedule = plan.schedule(under: &quotas)
    try quotas.check(on: call.console)
    try await checkSpace(
      for: plan.changes.filter { $0.state == .planned },
      mayDeleteEarly: quotas.limitsSpace && !schedule.deletions.isEmpty, session)
    return UndoWriter(session.client, schedule, under: quotas)
  }

  /// A member may still make room by compacting, so a mere shortage stops only a run that could
  /// have deleted keys by the time the store is full.
  private static func checkSpace(for changes: [KeyChange], mayDeleteEarly: Bool, _ session: Session)
    async throws(CommandFailure)
  {
    let bytes = changes.reduce(0) {
      $0 + ($1.action == .delete ? 0 : $1.key.count + $1.value.count)
    }
    // Some etcd releases show the status only to root.
    guard bytes > 0, let status = try? await session.client.status(endpoint: nil) else { return }
    let isShort = status.dbSizeQuota > 0 && status.dbSizeInUse + Int64(bytes) > status.dbSizeQuota
    guard status.errors.contains(where: { $0.contains("NOSPACE") }) || mayDeleteEarly && isShort
    else { return }
    throw CommandFailure(
      CommandFailure.Code.error,
      "database space exceeded: the store has no room for the old values. Nothing was written. "
        + "Raise --quota-backend-bytes or compact older revisions only, and disarm any alarm")
  }

  private static func prefixes(_ call: Invocation) -> [Data] {
    UndoPlan.disjoint(call.flags.strings("prefix").map { Data(RawText.bytes($0)) })
  }

  private static func point(_ call: Invocation) throws(CommandFailure) -> RestorePoint {
    guard call.positionals.isEmpty else {
      throw .badArguments("undo takes no arguments. Give the keys with --prefix")
    }
    guard let point = try RestorePoint(call) else {
      throw .badArguments("undo needs --to-revision or --to-time")
    }
    if !call.flags.isSet("from") {
      if case .time = point {
        throw .badArguments(
          "--to-time needs the backup, because the cluster's history has no times. Add --from URL, "
            + "or use --to-revision")
      }
      if let flag = BackupSource.replayFlags.first(where: { call.flags.isSet($0.name) }) {
        throw .badArguments("--\(flag.name) needs --from")
      }
    }
    return point
  }

  private static func plan(
    _ call: Invocation, to point: RestorePoint, _ session: Session
  ) async throws(CommandFailure) -> UndoPlan {
    let client = session.client
    let prefixes = prefixes(call)
    let start = try await currentHeader(client, prefix: prefixes[0])
    var backup: RestoredBackup?
    let revision: Int64
    if case .revision(let given) = point, !call.flags.isSet("from") {
      guard given <= start.revision else {
        throw CommandFailure(
          CommandFailure.Code.error,
          "revision \(given) is in the future: the cluster is at revision \(start.revision)")
      }
      revision = given
    } else {
      let restored = try await RestoredBackup(at: point, for: start, session, call)
      (backup, revision) = (restored, restored.revision)
    }

    var plan = UndoPlan(
      revision: revision, startRevision: start.revision,
      dropsExpiredLeases: call.flags.bool("drop-expired-leases"))
    for prefix in prefixes {
      try await plan.compare(
        past: try backup?.keys(withPrefix: prefix)
          ?? ClusterKeys(client, prefix: prefix, revision: revision),
        present: ClusterKeys(
          client, prefix: prefix, revision: start.revision, survivesCompaction: true))
    }
    // Two copies of one data directory share a history until they notice each other.
    if backup?.isOwn == true,
      let stray = plan.changes.first(where: { (1...revision).contains($0.seenRevision) })
    {
      throw CommandFailure(
        CommandFailure.Code.error,
        "the backup is not this cluster's past: \(GoText.quote(stray.key)) has not changed since "
          + "revision \(stray.seenRevision), but differs from the backup. Nothing was written")
    }
    plan.note(expiredLeases: try await client.expired(among: plan.leases))
    return plan
  }

  /// Reads a key with the prefix, because the user may have no other permission.
  private static func currentHeader(
    _ client: EtcdClient, prefix: Data
  ) async throws(CommandFailure) -> Etcdserverpb_ResponseHeader {
    var request = Etcdserverpb_RangeRequest()
    request.key = prefix + KeyRange.zero
    request.countOnly = true
    do { return try await client.range(request).header } catch { throw CommandFailure(error) }
  }

  private static func isConfirmed(_ console: Console) -> Bool {
    guard isatty(STDIN_FILENO) == 1 else { return false }
    console.writeError(Array("Write these changes? [y/N] ".utf8))
    let answer = String(decoding: WordSplitter.trim(console.readLine().bytes), as: UTF8.self)
    return ["y", "yes"].contains(answer.lowercased())
  }
}
