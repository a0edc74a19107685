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
    let listing: JSONValue = ["histories": .array(histories.map(json))]
    call.console.print(listing.goText)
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

  private static func json(_ history: HistoryFiles, _ settings: HistorySettings?) -> JSONValue {
    [
      "history": .string(history.id.fullName),
      "snapshots": .int(history.snapshotCount),
      "logFiles": .int(history.segmentCount),
      "bytes": .int(history.byteCount),
      "ranges": .array(history.ranges.map(\.json)),
      "gaps": .array(history.ranges.compactMap(history.gap(after:)).map(json)),
      "uncertainTimes": .array(history.uncertainTimes.map(json)),
      "keyID": settings.map { .string($0.keyID) },
      "retention": settings.map { .string(GoDuration.format($0.retention)) },
    ]
  }

  private static func json(_ doubt: Timeline.Doubt) -> JSONValue {
    [
      "after": doubt.from.map { .string(TimeText.precise($0)) },
      "before": doubt.to.map { .string(TimeText.precise($0)) },
      "firstRevision": doubt.firstRevision.map { .int($0) },
      "lastRevision": doubt.lastRevision.map { .int($0) },
      "cause": .string(doubt.cause.rawValue),
    ]
  }

  private static func json(_ gap: HistoryFiles.Gap) -> JSONValue {
    [
      "after": gap.after.json,
      "before": gap.before?.json ?? .null,
      "lostFiles": .bool(gap.isLoss),
      "cause": .string(gap.cause),
    ]
  }
}
