// launcher run

import ApusBase
import ApusConfiguration
import ArgumentParser
import Glibc

/// A killed process cannot clean up. So the process that the user starts only waits for a second
/// one, the guardian, which does the work. If either dies, the other kills what is left.
///
/// If both are killed at once, the command's children and the temporary folder remain.
struct RunCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "run",
    abstract: "Run a command against a temporary cluster, and exit with its status.",
    discussion: """
      Starts three members on free ports, and waits until they serve. The command finds them in \
      ETCDCTL_ENDPOINTS, and launcher commands inside it act on them. Afterwards all processes are \
      killed and the data is deleted. The logs are kept after a failure.

      Examples:

        launcher run -- go test ./...
        launcher run --config cluster.conf -- bash
        launcher run --members 1 --port 2379 -- pytest
        launcher run --faults --seed 7 -- ./soak-test
      """)

  private static let timelineLinesMax = 60

  @OptionGroup var layout: ClusterLayout

  @Flag(help: "Keep the data and the logs, and print their folder.")
  var keep = false

  @Flag(help: "Inject random faults, one at a time, and print them to standard error.")
  var faults = false

  @Option(help: "Repeat the faults of an earlier run. (default: random)")
  var seed: UInt64?

  @OptionGroup var faultOptions: FaultOptions
  @OptionGroup var server: ServerOption
  @OptionGroup var limit: WaitLimit

  @Flag(help: .private)
  var guardian = false

  @Argument(parsing: .postTerminator, help: "The command and its arguments, after --.")
  var command: [String] = []

  func validate() throws {
    if command.isEmpty { throw ValidationError("Specify a command: launcher run -- COMMAND") }
    if let option = seed == nil ? faultOptions.arguments.first : "--seed", !faults {
      throw ValidationError("\(option) requires --faults.")
    }
  }

  func run() throws {
    let descendants = try Descendants()
    let end: Descendants.End?
    if guardian {
      end = try guardCluster(descendants)
    } else {
      defer { descendants.killAll() }
      let pid = try descendants.start(
        Descendants.launcher(["run", "--guardian"]) + ProcessArguments.bytes.dropFirst(2),
        deathSignal: Descendants.orphanSignal)
      end = descendants.wait(for: pid)
    }
    end?.passOn()
    throw ExitCode(1)
  }

  private func guardCluster(_ descendants: Descendants) throws -> Descendants.End? {
    // The guardian leaves the caller's process group, which test runners kill as a whole. The
    // command needs that group for the terminal. A group from outside the PID namespace has no ID.
    let group = getpgrp() > 0 ? getpgrp() : nil
    if group != nil { setpgid(0, 0) }
    let program = try server.program()
    // The file's paths must be absolute, because its copy is in another folder.
    let model = try layout.config.map {
      try ClusterFileLoader.load(Path.join(Files.realPath("."), $0), showsWarnings: true)
    }
    if faults, model?.members.count ?? layout.members ?? 3 < 3 {
      let remedy = model.map { "add some to \($0.path)" } ?? "raise --members"
      throw failure("--faults needs three members to keep a majority; \(remedy)")
    }
    let cluster = try TemporaryCluster(
      like: model, count: layout.members ?? 3, firstPort: layout.port)
    cluster.enterEnvironment(endpointsVariable: layout.endpointsVariable)
    let seed = faults ? seed ?? UInt64.random(in: 1...999_999) : nil
    let outcome = Result { try runCommand(on: cluster, program, seed, group, descendants) }
    descendants.killAll()
    finish(cluster, after: try? outcome.get(), seed: seed)
    return try outcome.get()
  }

  private func finish(_ cluster: TemporaryCluster, after end: Descendants.End?, seed: UInt64?) {
    let hasFailed = (end?.status ?? 0) != 0
    let timeline = hasFailed || faults ? timeline(of: cluster) : []
    if faults, timeline.isEmpty {
      printError(
        "launcher: no fault was injected, because the command ended too soon after its first connection, or made none"
      )
    }
    do { if !keep { try cluster.remove(keepingLogs: hasFailed) } } catch {
      printError("launcher: \(error); delete \(cluster.folder) by hand")
    }
    if hasFailed {
      if !timeline.isEmpty, end?.wasInterrupted == false {
        printError(
          "launcher: the last faults and events (launcher logs --events \(cluster.folder) shows more):"
        )
        Files.writeAll(
          STDERR_FILENO, timeline.map { $0 + "\n" }.joined())
      }
      if let seed { printError(FaultsCommand.advice(seed: seed, faultOptions)) }
      printError("launcher: the run failed; the members' logs are in \(cluster.folder)")
    }
    if keep { printError("launcher: the data is in \(cluster.folder)") }
  }

  /// The last faults and the members' events after them. It begins with a fault, or is empty.
  private func timeline(of cluster: TemporaryCluster) -> [String] {
    guard let folder = try? LogFolder(cluster.folder) else { return [] }
    var logs = MergedLogs(
      folder, members: folder.memberNames, style: .pretty, showsOnlyEvents: true,
      palette: Palette(descriptor: STDERR_FILENO))
    let lines = logs.last(.max)
    guard let last = lines.lastIndex(where: \.isFault) else { return [] }
    let start = min(last, max(0, lines.count - Self.timelineLinesMax))
    return lines[start...].drop { !$0.isFault }.prefix(2 * Self.timelineLinesMax).map(\.text)
  }

  /// - Returns: nil if the user's process has been killed.
  private func runCommand(
    on cluster: TemporaryCluster, _ program: String, _ seed: UInt64?, _ group: Int32?,
    _ descendants: Descendants
  ) throws -> Descendants.End? {
    let log = cluster.file.logPath(of: "launcher")
    let timeout = "--timeout=\(limit.timeout)"
    let supervisor = try descendants.start(
      Descendants.launcher(["start", cluster.file.path, "--log=quiet", "--apus", program, timeout]),
      log: log)
    let waiter = try descendants.start(
      Descendants.launcher(["wait", "--all", timeout]), group: group)
    guard let start = descendants.wait(for: waiter, or: supervisor) else { return nil }
    guard start.pid == waiter, start.status == 0 else {
      Files.writeAll(STDERR_FILENO, try Files.read(log))
      return start.status == 0 ? Descendants.End(pid: start.pid, status: 1) : start
    }
    let injector = try seed.map { seed in
      printError(FaultsCommand.advice(seed: seed, faultOptions))
      return try descendants.start(
        Descendants.launcher([FaultsCommand.name, String(seed)] + faultOptions.arguments))
    }
    // The parsed words have lost any bytes that are not UTF-8.
    let pid = try descendants.start(ProcessArguments.bytes.suffix(command.count), group: group)
    // The injector exits only after an error. A test without its faults must not pass.
    let end = descendants.wait(for: pid, or: injector)
    // It would report the end of the cluster as such an error.
    if let injector, end?.pid != injector { descendants.end(injector) }
    return end
  }
}

/// The members of `launcher run`, and how the command finds them.
struct ClusterLayout: ParsableArguments {
  private static let membersMax = 15

  @Option(help: "Take the members and settings of this file, but not its ports or data.")
  var config: String?

  @Option(help: ArgumentHelp("The number of members. (default: 3)", valueName: "count"))
  var members: Int?

  @Option(help: "The client port of the first member. (default: a free one)")
  var port: UInt16?

  @Option(help: ArgumentHelp("The variable that gets the members' URLs.", valueName: "name"))
  var endpointsVariable = TemporaryCluster.endpointsVariable

  func validate() throws {
    if let members, config != nil || !(1...Self.membersMax).contains(members) {
      throw ValidationError(
        "--members must be from 1 to \(Self.membersMax), and excludes --config.")
    }
    if port == 0 { throw ValidationError("--port must be from 1 to 65535.") }
    if endpointsVariable.isEmpty || endpointsVariable.contains("=")
      || ["PATH", ClusterOption.variable].contains(endpointsVariable)
    {
      throw ValidationError("--endpoints-variable needs the name of a variable, such as ETCD_URLS.")
    }
  }
}
