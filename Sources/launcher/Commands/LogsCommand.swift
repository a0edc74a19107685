// launcher logs

import ApusBase
import ArgumentParser
import Glibc

struct LogsCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "logs",
    abstract: "Show the members' log files.",
    discussion: """
      Reads <data-dir>/<name>.log, so it also works while the cluster is stopped. The lines of \
      several members, and the launcher's own kills and cuts, are merged in time order.

      Examples:

        launcher logs                  # the last lines of all members
        launcher logs -n 200 m1
        launcher logs -f m1 m2         # follow new lines until Ctrl-C
        launcher logs --log raw m1     # the lines as they were written
        launcher logs --events         # only faults, elections and the like
        launcher logs /tmp/apus-run-x  # the folder of a failed `launcher run`
      """)

  @Argument(help: "A folder with logs, if any, and then member names. The default is all members.")
  var members: [String] = []

  @Flag(name: .shortAndLong, help: "Keep printing new lines as they are written.")
  var follow = false

  @Option(
    name: [.customShort("n"), .long],
    help: ArgumentHelp("Number of past lines to show for each member.", valueName: "count"))
  var lines = 50

  @Option(name: .long, help: ArgumentHelp("Log format: pretty or raw.", valueName: "style"))
  var log = LogStyle.pretty

  @Flag(help: "Of the members' lines, show only the events that `apusctl events` lists.")
  var events = false

  @OptionGroup var cluster: ClusterOption

  func validate() throws {
    if lines < 0 { throw ValidationError("-n must not be negative.") }
    if log == .quiet { throw ValidationError("--log must be pretty or raw for this command.") }
  }

  func run() throws {
    // A member's name has no slash, and a member's own folder has no log of the launcher.
    let folder = members.first.flatMap {
      $0.contains("/") || (try? FileSystem.exists(Path.join($0, "launcher.log"))) == true ? $0 : nil
    }
    let location = try folder.map(Self.open) ?? cluster.locate()
    let names = try select(members.dropFirst(folder == nil ? 0 : 1), among: location.memberNames)
    let paths = names.map(location.logPath)
    if !follow, try !paths.contains(where: { try FileSystem.exists($0) }) {
      throw failure("there is no log yet: \(folder ?? paths.joined(separator: ", "))")
    }
    var logs = MergedLogs(
      location, members: names, style: log, showsOnlyEvents: events,
      palette: Palette(descriptor: STDOUT_FILENO))
    show(logs.last(lines).suffix(min(lines, .max / max(1, names.count)) * names.count).map(\.text))
    while follow {
      blockThread(for: .milliseconds(100))
      show(logs.fresh().map(\.text))
    }
  }

  private static func open(folder: String) throws -> any ClusterLocation {
    do { return try LogFolder(folder) } catch { throw failure("\(error)") }
  }

  private func select(_ wanted: ArraySlice<String>, among names: [String]) throws -> [String] {
    if let name = wanted.first(where: { !names.contains($0) }) {
      throw failure(
        "no member is named \"\(name)\"; the members are \(names.joined(separator: ", "))")
    }
    return wanted.isEmpty ? names : Array(wanted)
  }

  private func show(_ lines: [String]) {
    // A failure means that a reader such as `head` has gone.
    if !Files.writeAll(STDOUT_FILENO, lines.map { $0 + "\n" }.joined()) { Glibc.exit(0) }
  }
}
