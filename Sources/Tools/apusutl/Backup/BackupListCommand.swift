import ApusBackup
import ApusBase
import ApusCommandKit
import ApusSnapshotCommands

enum BackupListCommand {
  static let spec = CommandSpec(
    "list", "<url>", "Lists the times and revisions that can be restored, and the gaps",
    details: "Reads only the names of the files. Use \"backup verify\" to check their content.",
    flags: BackupSource.flags, action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let isJSON = try call.wantsJSON()
    let source = try BackupSource(url: try call.backupURL(), call)
    let files = try source.histories()
    let histories = try source.listing { archive in
      try files.map { ($0, try archive.target.settingsFiles(of: $0.id).last?.settings) }
    }
    guard isJSON else { return call.console.print(histories.map(text).joined(separator: "\n\n")) }
    var object = JSONObject()
    object.raw("histories", JSON.array(histories.map(json)))
    call.console.print(object.closed)
  }

  private static func text(_ history: HistoryFiles, _ settings: HistorySettings?) -> String {
    var lines = [
      "history \(history.id.fullName) (snapshots: \(history.snapshotCount), log files: "
        + "\(history.segmentCount), size: \(NumberText.size(history.byteCount)))"
    ]
    if history.ranges.isEmpty { lines.append("  not restorable: it has no full snapshot") }
    for range in history.ranges {
      lines.append("  restorable from \(range.first.text) to \(range.last.text)")
      if let gap = history.gap(after: range) { lines.append("  gap: \(gap.cause)") }
    }
    lines += history.uncertainTimes.map { "  not restorable by time \($0.text)" }
    if let end = history.endOfFormat1 {
      lines.append("  times are not proved in files of format 1, up to \(end.text)")
    }
    if let settings { lines.append("  settings: \(settings)") }
    return lines.joined(separator: "\n")
  }

  private static func json(_ history: HistoryFiles, _ settings: HistorySettings?) -> String {
    var object = JSONObject()
    object.string("history", history.id.fullName)
    object.number("snapshots", history.snapshotCount)
    object.number("logFiles", history.segmentCount)
    object.number("bytes", history.byteCount)
    object.raw("ranges", JSON.array(history.ranges.map(\.json.closed)))
    object.raw("gaps", JSON.array(history.ranges.compactMap(history.gap(after:)).map(json)))
    object.raw("uncertainTimes", JSON.array(history.uncertainTimes.map(json)))
    if let settings {
      object.string("keyID", settings.keyID)
      object.string("retention", GoDuration.format(settings.retention))
    }
    return object.closed
  }

  private static func json(_ doubt: Timeline.Doubt) -> String {
    var object = JSONObject()
    if let time = doubt.from { object.string("after", TimeText.precise(time)) }
    if let time = doubt.to { object.string("before", TimeText.precise(time)) }
    if let revision = doubt.firstRevision { object.number("firstRevision", revision) }
    if let revision = doubt.lastRevision { object.number("lastRevision", revision) }
    object.string("cause", doubt.cause.rawValue)
    return object.closed
  }

  private static func json(_ gap: HistoryFiles.Gap) -> String {
    var object = JSONObject()
    object.raw("after", gap.after.json.closed)
    object.raw("before", gap.before?.json.closed ?? "null")
    object.bool("lostFiles", gap.isLoss)
    object.string("cause", gap.cause)
    return object.closed
  }
}
