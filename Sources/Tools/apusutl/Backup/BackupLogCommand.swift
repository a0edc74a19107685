import ApusBackup
import ApusBase
import ApusCommandKit
import ApusSnapshotCommands

enum BackupLogCommand {
  static let spec = CommandSpec(
    "log", "<url>", "Prints who changed which key, and when",
    details: "Prints one line per change, oldest first, or with -w json one object per line.\n"
      + "Values are not printed. Fails at the end if the backup lacks some of the changes.",
    flags: flags + BackupSource.replayFlags, action: run)

  private static let flags = [
    FlagSpec("prefix", .string, "", "print only the keys that begin with this"),
    FlagSpec("since", .string, "", "time of the first change: \(TimeText.forms)"),
    FlagSpec("until", .string, "", "time of the last change, in the same forms"),
  ]

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let (url, isJSON) = (try call.backupURL(), try call.wantsJSON())
    let times = try times(call)
    let source = try BackupSource(url: url, call)
    let history = try source.history {
      $0.spans(.time(times.upperBound)) && $0.end.time >= times.lowerBound
    }
    var table = ChangeTable()
    let isComplete = try source.replay(history) { reader in
      try reader.readChanges(prefix: RawText.bytes(call.flags.string("prefix")), times: times) {
        let lines = isJSON ? $0.map(\.json) : table.lines(of: $0)
        source.progress.clear()
        call.console.print(lines.joined(separator: "\n"))
      }
    }
    guard isComplete else {
      throw CommandFailure(CommandFailure.Code.error, "the backup lacks some of the changes")
    }
  }

  private static func times(_ call: Invocation) throws(CommandFailure) -> ClosedRange<ArchiveTime> {
    let since = try call.time("since") ?? 0
    // The log shows whole seconds, so the second that --until names is included to its end.
    let until = try call.time("until").map { $0 / 1000 * 1000 + 999 } ?? .max
    guard since <= until else { throw .badArguments("--since is later than --until") }
    return since...until
  }
}
