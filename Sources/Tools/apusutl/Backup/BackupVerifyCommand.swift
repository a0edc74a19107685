import ApusBackup
import ApusBase
import ApusCommandKit
import ApusSnapshotCommands

enum BackupVerifyCommand {
  static let spec = CommandSpec(
    "verify", "<url>", "Replays a backup and compares it with the hashes that the cluster recorded",
    details: "Reads every file of every history, or of those that --history selects. Fails if a "
      + "file is\ndamaged or missing, or if the replay differs from the cluster.",
    flags: BackupSource.replayFlags, action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let isJSON = try call.wantsJSON()
    let source = try BackupSource(url: try call.backupURL(), call)
    var isIntact = true
    for history in try source.histories() {
      let (result, usable) = try source.replay(history) { (try $0.verify(), $0.files) }
      call.console.print(isJSON ? json(result, usable).goText : text(result, usable))
      if !result.problems.isEmpty { isIntact = false }
    }
    guard isIntact else {
      throw CommandFailure(
        CommandFailure.Code.error, "\(source.archive.target) failed verification")
    }
  }

  private static func text(_ result: Verification, _ usable: HistoryFiles) -> String {
    let verdict = result.problems.isEmpty ? "verified" : "FAILED"
    let head =
      "history \(usable.id.fullName): \(verdict) (files: \(result.fileCount), entries replayed: "
      + "\(result.entryCount), hashes matched: \(result.hashCount))"
    let problems = result.problems.map { "  problem: \($0)" }
    let ranges = usable.ranges.map { "  intact files from \($0.first.text) to \($0.last.text)" }
    return ([head] + problems + ranges).joined(separator: "\n")
  }

  private static func json(_ result: Verification, _ usable: HistoryFiles) -> JSONValue {
    [
      "history": .string(usable.id.fullName),
      "files": .int(result.fileCount),
      "entries": .int(result.entryCount),
      "hashes": .int(result.hashCount),
      "problems": .strings(result.problems),
      "ranges": .array(usable.ranges.map(\.json)),
    ]
  }
}
