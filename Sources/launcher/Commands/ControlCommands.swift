// Commands for a cluster that runs already.

import ApusBase
import ApusConfiguration
import ArgumentParser
import Glibc

struct StatusCommand: ParsableCommand {
  enum Format: String, CaseIterable, ExpressibleByArgument { case table, json }

  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "Show each member's state, role, term, process ID and uptime.",
    discussion: """
      Examples:

        launcher status
        launcher status -o json
        launcher status --config staging.conf
      """)

  @Option(name: .shortAndLong, help: "Output format: table or json.")
  var output = Format.table

  @OptionGroup var cluster: ClusterOption

  func run() throws {
    let report = try status(of: cluster.locate())
    switch output {
    case .json: print(report.json.prettyText())
    case .table:
      let palette = Palette(descriptor: STDOUT_FILENO)
      for line in report.statusLines(palette, width: TerminalScreen.size?.columns) { print(line) }
    }
  }
}

struct StopCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "stop",
    abstract: "Stop members, or without names the whole cluster and its launcher.",
    discussion: """
      Sends SIGTERM to each member, and SIGKILL if it has not exited after ten seconds. The \
      command returns when the members have exited.

      Examples:

        launcher stop m1
        launcher stop            # all members and the launcher; the same as --all
        launcher stop test.conf  # the same for the cluster of this file
      """)

  @OptionGroup var selection: MemberSelection
  @OptionGroup var cluster: ClusterOption

  mutating func run() throws {
    if selection.members.count == 1, cluster.config == ClusterOption.defaultPath,
      isClusterFile(selection.members[0])
    {
      cluster.config = selection.members.removeFirst()
    }
    let location = try cluster.locate()
    do {
      _ = try ControlClient.perform(selection.request(.stop), cluster: location, onNote: printNote)
    } catch {
      // Only a launcher that was killed leaves its list of processes behind.
      guard error.isNoLauncher, selection.members.isEmpty,
        try FileSystem.exists(location.processesPath)
      else { throw failure(error.description) }
      // A server outlives a wrapper script that has started it without `exec`.
      if let problem = (location as? ClusterFile).flatMap({ Preflight.checkPorts($0).first }) {
        throw failure("the launcher was killed, but a member may still run: \(problem)")
      }
      try FileSystem.remove(location.processesPath)
      printNote("the launcher was killed, and its members have already stopped")
    }
  }

  /// `start` takes the file as its argument, so people expect that here too. A member's name wins.
  private func isClusterFile(_ word: String) -> Bool {
    func location(_ path: String) -> (any ClusterLocation)? {
      ClusterFileLoader.loadIfValid(path) ?? RunningCluster(startedFrom: path)
    }
    return MemberWord(rawValue: word) == nil
      && location(cluster.config)?.memberNames.contains(word) != true && location(word) != nil
  }
}

struct KillCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "kill",
    abstract: "Kill members with SIGKILL to simulate a crash.",
    discussion: """
      The member stays down until `launcher restart`, regardless of `restart` in cluster.conf.

      Examples:

        launcher kill m1
        launcher kill leader         # the current leader
        launcher kill --all
      """)

  @OptionGroup var selection: MemberSelection
  @OptionGroup var cluster: ClusterOption

  func run() throws { try perform(selection.request(.kill), cluster.locate()) }
}

struct RestartCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "restart",
    abstract: "Restart members with the settings that cluster.conf has now.",
    discussion: """
      Checks the file first, and prints each setting that changes. Members that are down start \
      together. The others restart one at a time, each after the previous one serves clients. At \
      the first failure, the command prints the member's reason and exits with 1.

      Examples:

        launcher restart m1
        launcher restart down        # all members that are not running
        launcher restart --all       # a rolling restart
      """)

  @OptionGroup var selection: MemberSelection
  @OptionGroup var cluster: ClusterOption

  func run() throws { try perform(selection.request(.restart), cluster.locate()) }
}

struct PauseCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "pause",
    abstract: "Pause members with SIGSTOP to simulate a stalled machine.",
    discussion: """
      Examples:

        launcher pause m1
        launcher resume m1
      """)

  @OptionGroup var selection: MemberSelection
  @OptionGroup var cluster: ClusterOption

  func run() throws { try perform(selection.request(.pause), cluster.locate()) }
}

struct ResumeCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "resume",
    abstract: "Resume paused members with SIGCONT.",
    discussion: """
      Examples:

        launcher resume m1
        launcher resume --all
      """)

  @OptionGroup var selection: MemberSelection
  @OptionGroup var cluster: ClusterOption

  func run() throws { try perform(selection.request(.resume), cluster.locate()) }
}

struct RecoverCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "recover",
    abstract: "Undo every fault, and wait until all members serve.",
    discussion: """
      Heals the network, resumes the paused members, and starts those that are down. Use it between \
      the tests of a suite. It changes no data.
      """)

  @OptionGroup var limit: WaitLimit
  @OptionGroup var cluster: ClusterOption

  func run() throws {
    let location = try cluster.locate()
    let report = try status(of: location)
    if report.faults?.isEmpty == false { try perform(ControlRequest(.heal), location) }
    let paused = report.members.filter { $0.state == MemberPhase.paused.text }.map(\.name)
    if !paused.isEmpty { try perform(ControlRequest(.resume, members: paused), location) }
    let down = report.members.filter { $0.pid == nil }.map(\.name)
    if !down.isEmpty { try perform(ControlRequest(.restart, members: down), location) }
    var wait = ControlRequest(.wait, isAll: true)
    wait.time = .seconds(limit.timeout)
    try perform(wait, location)
  }
}
