import ApusBase
import ApusConfiguration
import ArgumentParser
import Glibc

/// The process that injects the faults of `launcher run --faults` until it is killed.
struct FaultsCommand: ParsableCommand {
  static let name = "inject-faults"
  static let configuration = CommandConfiguration(commandName: name, shouldDisplay: false)
  private static let quietWait = Duration.seconds(5)
  private static let longestWait = Duration.seconds(60)
  private static let clientPollTime = Duration.milliseconds(250)

  @Argument var seed: UInt64
  @OptionGroup var options: FaultOptions
  @OptionGroup var cluster: ClusterOption

  static func advice(seed: UInt64, _ options: FaultOptions) -> String {
    let words = options.arguments + ["--faults", "--seed", String(seed)]
    return "launcher: to repeat these faults, use " + words.joined(separator: " ")
  }

  func run() throws {
    // This process writes to the terminal from the background.
    signal(SIGTTOU, SIG_IGN)
    let (file, schedule) = (try cluster.load(), try options.schedule(seed: seed))
    do { try inject(schedule, into: file) } catch {
      throw failure("cannot inject the faults: \(error)")
    }
  }

  private func inject(_ schedule: FaultSchedule, into file: ClusterFile) throws(ControlError) {
    var (schedule, leaseSeconds) = (schedule, 0)
    let began = Instant.now
    func send(_ request: ControlRequest) throws(ControlError) {
      _ = try ControlClient.perform(request, cluster: file) {
        printError("launcher: \(Clock.timeOfDay()) (\(Clock.wait(Instant.now - began))) \($0)")
      }
    }
    while !options.faultsAtOnce {
      let members = try ControlClient.status(of: file).members
      if members.contains(where: { $0.hasClients == true }) { break }
      blockThread(for: Self.clientPollTime)
    }
    while true {
      let step = schedule.next()
      blockThread(for: step.rest)
      // This keeps the majority if a member has crashed, or the command has taken one out.
      var wait = ControlRequest(.wait, isAll: true)
      wait.time = Self.quietWait
      do { _ = try ControlClient.perform(wait, cluster: file) { _ in } } catch {
        printError("launcher: the next fault is waiting for all members, because \(error)")
        wait.time = Self.longestWait
        try send(wait)
      }
      let report = try ControlClient.status(of: file)
      guard report.members.count >= 3 else { throw ControlError("faults need three members") }
      // A member forgets the leases of the past when it restarts.
      leaseSeconds = max(leaseSeconds, report.leaseSeconds)
      let fault = FaultSchedule.request(for: step, among: report.members)
      try send(fault)
      blockThread(for: FaultSchedule.length(of: step, leaseSeconds: leaseSeconds))
      try send(ControlRequest(step.kind.remedy, members: fault.members))
    }
  }
}
