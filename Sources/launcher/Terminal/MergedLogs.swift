import ApusBase

/// The logs of some members and the launcher's journal, in the order of their times.
struct MergedLogs {
  /// Stands for the journal in a ``LogTail``.
  private static let launcher = -1

  private let names: [String]
  private let showsOnlyEvents: Bool
  private var formatter: LogFormatter
  private var tails: [LogTail]

  /// - Parameter showsOnlyEvents: of the members' lines, keep only those of `apusctl events`.
  init(
    _ location: any ClusterLocation, members names: [String], style: LogStyle,
    showsOnlyEvents: Bool, palette: Palette
  ) {
    (self.names, self.showsOnlyEvents) = (names, showsOnlyEvents)
    var formatter = LogFormatter(names: location.memberNames, style: style, palette: palette)
    tails = names.map { LogTail(member: formatter.number(of: $0), path: location.logPath(of: $0)) }
    self.formatter = formatter
    // At equal times, a cause comes before its effect.
    if style != .raw {
      tails.insert(LogTail(member: Self.launcher, path: location.journalPath), at: 0)
    }
  }

  /// - Parameter count: the number of lines from each file.
  mutating func last(_ count: Int) -> [(text: String, isFault: Bool)] {
    var lines: [LogTail.Line] = []
    for index in tails.indices {
      lines += tails[index].lastLines(.max).filter(isShown).suffix(count)
    }
    return format(lines)
  }

  mutating func fresh() -> [(text: String, isFault: Bool)] {
    var lines: [LogTail.Line] = []
    for index in tails.indices { lines += tails[index].newLines().filter(isShown) }
    return format(lines)
  }

  private func isShown(_ line: LogTail.Line) -> Bool {
    guard line.member == Self.launcher else {
      return !showsOnlyEvents || line.text.contains(#""logger":"events""#)
    }
    return Journal.Entry(parsing: line.text).map { $0.member.map(names.contains) ?? true } ?? false
  }

  private mutating func format(_ lines: [LogTail.Line]) -> [(text: String, isFault: Bool)] {
    LogTail.inOrder(lines).compactMap { line in
      guard line.member == Self.launcher, let entry = Journal.Entry(parsing: line.text) else {
        return formatter.line(line.text, of: line.member, receivedAt: "            ").map {
          ($0, false)
        }
      }
      let time = LogRecord(parsing: line.text).time ?? ""
      guard let name = entry.member else {
        return (formatter.clusterEvent(entry.text, at: time), entry.isFault)
      }
      let number = formatter.number(of: name)
      return (
        formatter.event(entry.text, of: number, at: time, isBad: entry.isFault), entry.isFault
      )
    }
  }
}

/// A folder with a cluster's logs, as a failed `launcher run` leaves it.
struct LogFolder: ClusterLocation {
  let path: String
  let memberNames: [String]

  var dataDirectory: String { path }

  init(_ path: String) throws(SystemCallError) {
    self.path = path
    memberNames = try Directory.names(path).filter { $0.hasSuffix(".log") && $0 != "launcher.log" }
      .map { String($0.dropLast(".log".count)) }.sorted()
  }
}
