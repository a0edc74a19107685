// launcher start, launcher check

import ApusActors
import ApusBase
import ApusConfiguration
import ArgumentParser
import Glibc
import Synchronization

extension LogStyle: ExpressibleByArgument {}

/// What `start` shows once the members serve.
enum StartView: String, CaseIterable, ExpressibleByArgument {
  /// The members and their work, drawn in place, and the last log lines below.
  case table
  /// Log lines, one after the other.
  case logs
}

struct StartCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "start",
    abstract: "Start the cluster and follow its logs until Ctrl-C stops it.",
    discussion: """
      Checks the file, the ports and the data directory, starts one process per member, and waits \
      until each serves clients. Then it shows roles, terms and write throughput above the latest \
      log lines. Ctrl-C or SIGTERM stops the members gracefully; a second Ctrl-C kills them. \
      Each member's complete output is kept in <data-dir>/<name>.log.

      Examples:

        launcher start
        launcher start staging.conf --log quiet
        launcher start --view logs               # log lines only, as when piped
        launcher start --apus /usr/bin/etcd      # run etcd, which takes the same flags
        launcher start --from-backup s3://backups/production --to-time 10m
      """)

  @Argument(help: "The cluster's configuration file.")
  var config = "cluster.conf"

  @Option(
    name: .long,
    help: ArgumentHelp(
      "table: a live table of the members above the latest log lines; logs: log lines only. "
        + "(default: table on a terminal, otherwise logs)", valueName: "view"))
  var view: StartView?

  @Option(
    name: .long,
    help: ArgumentHelp(
      "Format of the members' logs: pretty, raw (unchanged) or quiet (launcher events only).",
      valueName: "style"))
  var log = LogStyle.pretty

  @OptionGroup var server: ServerOption

  @Option(
    name: .long,
    help: ArgumentHelp(
      "Seconds to wait for the members to become ready before showing their logs anyway.",
      valueName: "seconds"))
  var timeout = 60

  @OptionGroup(title: "Rehearsal of a restore")
  var rehearsal: Rehearsal

  func validate() throws { try WaitLimit.check(timeout) }

  func run() throws {
    if view == .table && !TerminalScreen.isUsable {
      throw failure("--view table needs an interactive terminal; use --view logs")
    }
    let cluster = try ClusterFileLoader.load(config, showsWarnings: true)
    let program = try server.program()
    var problems = Preflight.checkDirectory(cluster)
    if !problems.isEmpty { throw report(problems) }
    let lock: DataDirectoryLock
    do { lock = try DataDirectoryLock(cluster) } catch { throw failure(error.description) }
    problems = Preflight.checkData(cluster)
    // Members that live on hold their ports, and are named already.
    if problems.isEmpty { problems = Preflight.checkPorts(cluster) }
    if !problems.isEmpty { throw report(problems) }
    try rehearsal.prepare(cluster)
    let code = try supervise(cluster, program)
    // Given back only now, when nothing of this cluster runs any more.
    _ = consume lock
    if code != 0 { throw ExitCode(code) }
  }

  private func report(_ problems: [String]) -> ExitCode {
    for problem in problems { printError(problem, .red) }
    return ExitCode(1)
  }

  private func supervise(_ cluster: ClusterFile, _ program: String) throws -> Int32 {
    let loop: EventLoop
    let console: SupervisorOutput
    do {
      loop = try EventLoop()
      console = try SupervisorOutput()
    } catch {
      throw failure("\(error)")
    }
    let options = SupervisorOptions(
      cluster: cluster, program: program, environment: ProcessEnvironment.entries, logStyle: log,
      showsTable: view.map { $0 == .table }
        ?? (TerminalScreen.isUsable && TerminalScreen.size != nil),
      startSeconds: timeout)
    let supervisor = Supervisor(options, console: console, loop: loop)
    let outcome = ExitCodeBox()
    Task {
      outcome.set(await supervisor.run())
      loop.stop()
    }
    loop.run()
    console.finish()
    return outcome.value
  }
}

struct ServerOption: ParsableArguments {
  @Option(
    name: .long,
    help: ArgumentHelp(
      "The server program to run. (default: apus in the launcher's directory)", valueName: "path"))
  var apus: String?

  func program() throws -> String {
    if let apus {
      guard apus.contains("/") else { return apus }
      do { try FileSystem.checkAccess(apus, X_OK) } catch {
        throw failure("--apus \(apus) cannot be run: \(error.reason)")
      }
      return apus
    }
    let program = Path.join(Files.programDirectory, "apus")
    guard FileSystem.isExecutable(program) else {
      throw failure(
        "the server program \(program) does not exist; build it with `scripts/build`, "
          + "or specify one with --apus")
    }
    return program
  }
}

/// Carries the exit code from the supervisor to the main thread.
private final class ExitCodeBox: Sendable {
  private let code = Mutex<Int32>(1)
  func set(_ value: Int32) { code.withLock { $0 = value } }
  var value: Int32 { code.withLock { $0 } }
}

struct CheckCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "check",
    abstract: "Validate a cluster.conf without starting anything.",
    discussion: """
      Prints every mistake with its line number and a correction. Exits with 1 if there is a \
      mistake; warnings do not affect the exit code.

      Examples:

        launcher check
        launcher check staging.conf
      """)

  @Argument(help: "The cluster's configuration file.")
  var config = "cluster.conf"

  func run() throws {
    let cluster = try ClusterFileLoader.load(config, showsWarnings: true)
    let refusals = cluster.members.compactMap { plan in
      let arguments = cluster.arguments(for: plan)
      let environment = MemberEnvironment.entries(
        from: ProcessEnvironment.entries, arguments: arguments)
      return MemberInvocation(program: "apus", arguments: arguments, environment: environment)
        .refusal.map { "\(config):\(plan.line): member \(plan.name) would not start: \($0)" }
    }
    guard refusals.isEmpty else {
      throw failure(refusals.map(\.printable).joined(separator: "\n"))
    }
    let names = cluster.members.map(\.name).joined(separator: ", ")
    print(
      "\(config) is valid: \(count(cluster.members.count, "member")) (\(names)), data in "
        + "\(cluster.dataDirectory)")
  }
}
