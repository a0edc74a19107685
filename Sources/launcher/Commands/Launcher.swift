// The command line.

import ApusBase
import ApusConfiguration
import ArgumentParser
import CApusCrash
import Glibc

@main
struct Launcher: ParsableCommand {
  static let version = ProductVersion.apus

  static let configuration = CommandConfiguration(
    commandName: "launcher",
    abstract: "Runs the cluster of Apus members that cluster.conf describes on this machine.",
    discussion: """
      cluster.conf is a YAML file:

        data-dir: apus-data          # relative to the directory of this file
        restart: never               # or on-failure, always
        defaults:                    # any flag of apus, without the dashes
          log-level: info
        members:
          - name: m1
            client-url: http://127.0.0.1:2379
            peer-url: http://127.0.0.1:2380
            heartbeat-interval: 50   # a flag for this member only

      Examples:

        launcher start                 # start ./cluster.conf; Ctrl-C stops it
        launcher status                # in another shell: show states and roles
        launcher kill leader           # simulate a crash of the leader
        launcher restart down          # start it again
        launcher logs -f m1 m2         # follow two logs
        launcher add m4                # add a member; remove does the opposite
        launcher stop                  # stop all members and the launcher
        launcher run -- make test      # run a command against a temporary cluster
      """,
    version: "launcher \(version)",
    subcommands: [
      StartCommand.self, CheckCommand.self, StatusCommand.self, StopCommand.self,
      KillCommand.self, RestartCommand.self, PauseCommand.self, ResumeCommand.self,
      LogsCommand.self, AddCommand.self, RemoveCommand.self, ReplaceCommand.self,
      RunCommand.self, WaitCommand.self, IsolateCommand.self, PartitionCommand.self,
      DelayCommand.self, HealCommand.self, RecoverCommand.self, EnvCommand.self, FaultsCommand.self,
      DemoCommand.self,
    ])

  static func main() {
    Tether.becomeCommandIfRequested()
    apus_report_crashes(ProductVersion.summary)
    main(ProcessArguments.afterName)
  }
}

enum ClusterFileLoader {
  /// Reads and checks a file; prints what is wrong with it on standard error.
  ///
  /// - Parameter showsWarnings: false where they have been seen before.
  /// - Throws: exit code 1 if the file cannot be used.
  static func load(_ path: String, showsWarnings: Bool = false) throws -> ClusterFile {
    let text: String
    do throws(ConfigurationError) {
      text = try ClusterFileText.read(path)
    } catch {
      let advice =
        (try? FileSystem.exists(path)) != false
        ? "" : "; specify another file, or create one (see launcher --help)"
      throw failure(error.description + advice)
    }
    let outcome = ClusterFileParser.parse(text, path: path)
    for problem in outcome.problems where showsWarnings || problem.severity == .mistake {
      printError(problem.description(path: path), problem.severity == .mistake ? .red : .yellow)
    }
    guard let file = outcome.file else { throw ExitCode(1) }
    return file
  }

  static func loadIfValid(_ path: String) -> ClusterFile? {
    (try? ClusterFileText.read(path)).flatMap { ClusterFileParser.parse($0, path: path).file }
  }
}

/// Prints an error in one line and gives the exit code to throw.
func failure(_ text: String) -> ExitCode {
  printError(text, .red, prefix: "launcher: ")
  return ExitCode(1)
}

/// For commands that talk to the launcher of a cluster.
struct ClusterOption: ParsableArguments {
  static let variable = "APUS_LAUNCHER_CONFIG"
  static let defaultPath = ProcessEnvironment.variables[variable] ?? "cluster.conf"

  @Option(
    name: .long, help: "The configuration file that the cluster was started from. Also \(variable)."
  )
  var config = defaultPath

  func load() throws -> ClusterFile { try ClusterFileLoader.load(config) }

  /// Also finds a running cluster whose file has since been broken, deleted or given another
  /// `data-dir`, so that an edit never locks the user out.
  func locate() throws -> any ClusterLocation {
    let file = ClusterFileLoader.loadIfValid(config)
    if let file, (try? FileSystem.exists(file.socketPath)) == true { return file }
    guard let running = RunningCluster(startedFrom: config) else { return try load() }
    guard let file else {
      printError("launcher: warning: \(config) is not valid; see: launcher check \(config)")
      return running
    }
    if Files.realPath(file.dataDirectory) != running.dataDirectory {
      printError(
        "launcher: warning: the data-dir in \(config) has changed; the running cluster uses "
          + running.dataDirectory)
    }
    return running
  }
}

/// On whose behalf the cluster is asked for a change of its members.
struct UserOption: ParsableArguments {
  @Option(
    name: .long,
    help: ArgumentHelp(
      "A user with the root role, if authentication is enabled. Also ETCDCTL_USER.",
      valueName: "name[:password]"))
  var user: String?

  @Option(
    name: .long, help: "The user's password, unless --user includes it. Also ETCDCTL_PASSWORD.")
  var password: String?

  /// Nil if nobody is named.
  /// - Parameter variable: the value of an environment variable.
  func named(
    _ variable: (String) -> String? = { getenv($0).map { String(cString: $0) } }
  ) throws -> ClusterUser? {
    let word = user ?? variable("ETCDCTL_USER") ?? ""
    guard !word.isEmpty else {
      if password != nil { throw ValidationError("--password requires --user.") }
      return nil
    }
    if let password = password ?? variable("ETCDCTL_PASSWORD") {
      return ClusterUser(name: word, password: password)
    }
    guard let colon = word.firstIndex(of: ":") else {
      throw ValidationError(
        "The password of \(word) is missing: use --user NAME:PASSWORD, --password or "
          + "ETCDCTL_PASSWORD.")
    }
    return ClusterUser(
      name: String(word[..<colon]), password: String(word[word.index(after: colon)...]))
  }
}

/// The members that a command is about.
struct MemberSelection: ParsableArguments {
  @Argument(
    help: "Member names, or: leader, follower (any one), down (all that are not running).")
  var members: [String] = []

  @Flag(name: .long, help: "All members.")
  var all = false

  func validate() throws {
    if all && !members.isEmpty { throw ValidationError("Specify member names or --all, not both.") }
  }

  func request(_ verb: ControlVerb) -> ControlRequest {
    ControlRequest(verb, members: members, isAll: all)
  }
}

/// Notes are not buffered, so that they show progress in a pipe too, and precede an error.
func printNote(_ text: String) {
  Files.writeAll(STDOUT_FILENO, TerminalSafety.escaped(text) + "\n")
}

/// Sends a request and prints what has been done.
func perform(_ request: ControlRequest, _ cluster: any ClusterLocation) throws {
  do {
    _ = try ControlClient.perform(request, cluster: cluster, onNote: printNote)
  } catch {
    throw failure(error.description)
  }
}

func status(of cluster: any ClusterLocation) throws -> ClusterReport {
  do { return try ControlClient.status(of: cluster) } catch { throw failure(error.description) }
}
