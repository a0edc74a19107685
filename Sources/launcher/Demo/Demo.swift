// The story of a failover.

import ApusActors
import ApusBase
import EtcdClient
import Glibc

/// Something was not as promised, or the reader wants no more.
enum DemoEnd: Error {
  case broken(String)
  case interrupted
}

/// Tells the story with a cluster of its own. Lives on an event loop.
actor Demo {
  private static let startTimeout = Duration.seconds(30)
  static let failoverTimeout = Duration.seconds(15)
  /// To read what has just come.
  private static let readingTime = Duration.milliseconds(1500)

  nonisolated let loop: EventLoop
  nonisolated var unownedExecutor: UnownedSerialExecutor { loop.asUnownedSerialExecutor() }

  let folder: DemoFolder
  let shell: DemoShell
  private let begin = ContinuousClock.now
  private var cluster: ChildProcess?
  private var clusterOutput = ""
  private var isInterrupted = false
  private var signals: [SignalSource] = []

  init(folder: DemoFolder, launcher: String, loop: EventLoop) {
    self.folder = folder
    self.loop = loop
    shell = DemoShell(
      loop: loop, folder: folder, launcher: launcher, palette: Palette(descriptor: STDOUT_FILENO))
  }

  /// - Returns: the exit code.
  func run(showsSlowDisk: Bool) async -> Int32 {
    for number in endSignals() {
      if let source = try? SignalSource(number, loop: loop, onSignal: { self.interrupt() }) {
        signals.append(source)
      }
    }
    defer { for signal in signals { signal.close() } }
    var code: Int32 = 0
    do throws(DemoEnd) {
      if showsSlowDisk { try await tellOfSlowDisk() } else { try await tellOfFailover() }
      title("Stop everything")
      try await type(["launcher", "stop"])
    } catch {
      code = 1
      if case .broken(let text) = error { shell.say("\nThe demo failed: \(text)", .boldRed) }
    }
    await stopCluster()
    if code != 0 && !isInterrupted {
      shell.say("The members' logs are kept in \(folder.path).")
    } else {
      folder.remove()
      let seconds = NumberText.time(seconds: (.now - begin).inSeconds)
      shell.say(
        "\nThe members have stopped, and their temporary directory is removed. The demo took "
          + "\(seconds).")
    }
    return code
  }

  private func interrupt() {
    isInterrupted = true
    shell.interrupt(except: cluster)
  }

  // MARK: The story

  private func tellOfFailover() async throws(DemoEnd) {
    let client = try makeClient(folder.endpoints)
    defer { client.close() }
    shell.say("This demo runs three members and a writing client, and kills the leader.")
    let probe = DemoProbe(client: client, endpoints: folder.endpoints)
    try await startCluster(probe)

    title("A client writes a key to the followers every 5 ms and records each result")
    try await type(["apusctl", "put", "greeting", "hello, swift"])
    // A call to the killed member itself would end with its connection, whatever the cluster does.
    var followers: [String] = []
    for member in members where await probe.answer(of: member)?.role != .leader {
      followers.append(folder.endpoints[member])
    }
    let writingClient = try makeClient(followers)
    defer { writingClient.close() }
    let writer = SteadyWriter(writingClient)
    try await whileWriting(writer) { () throws(DemoEnd) in
      try await pause()
      try await pause()
      try await failOver(writer, probe)
      try await pause()
    }
    try await verify(writer, client)
    try await bringBack(probe)
  }

  func startCluster(_ probe: DemoProbe) async throws(DemoEnd) {
    title("Start the cluster that cluster.conf describes")
    shell.show(["cd", folder.path])
    shell.show(["export", "ETCDCTL_ENDPOINTS=" + folder.endpoints.joined(separator: ",")])
    let words = ["launcher", "start", "--log", "quiet"]
    shell.show(words, " &")
    do throws(SystemCallError) {
      cluster = try shell.start(words) {
        self.cluster = nil
        self.clusterOutput = $0.output
      }
    } catch {
      throw .broken(error.description)
    }
    let start = ContinuousClock.now
    while true {
      var serving = 0
      for member in members {
        if let answer = await probe.answer(of: member), answer.role != .leaderless { serving += 1 }
      }
      if serving == members.count { break }
      guard cluster != nil, .now - start < Self.startTimeout else {
        throw .broken("the members did not become ready\n\(clusterOutput)")
      }
      try await rest(.milliseconds(50))
    }
    let took = NumberText.time(seconds: (.now - start).inSeconds)
    shell.say("Three members are ready after \(took).", .green)
    try await type(["launcher", "status"])
  }

  private func failOver(_ writer: SteadyWriter, _ probe: DemoProbe) async throws(DemoEnd) {
    title("Kill the leader to simulate a crash")
    let before = try await report()
    var term: UInt64 = 0
    for member in members { term = max(term, await probe.answer(of: member)?.term ?? 0) }
    let pids = before.members.compactMap(\.pid)
    async let death = DemoProbe.firstDeath(of: pids, within: Self.failoverTimeout)
    try await type(["launcher", "kill", "leader"])
    guard let (pid, moment) = await death,
      let dead = before.members.firstIndex(where: { $0.pid == pid })
    else { throw .broken("no member has exited") }
    // Asked for as long as it takes; who leads says so at once.
    var found: (name: String, term: UInt64, took: Duration)?
    while found == nil {
      for member in members where member != dead {
        guard let answer = await probe.answer(of: member), answer.term > term,
          answer.role == .leader
        else { continue }
        found = (DemoFolder.members[member], answer.term, .now - moment)
      }
      guard .now - moment < Self.failoverTimeout else { throw .broken("no new leader was elected") }
      try await rest(.milliseconds(5))
    }
    while writer.pause(after: moment) == nil {
      guard .now - moment < Self.failoverTimeout else {
        throw .broken("no write succeeds: \(writer.lastError)")
      }
      try await rest(.milliseconds(5))
    }
    // The first of the writes that have waited is followed by the others.
    try await rest(.milliseconds(200))
    if let found, let gap = writer.pause(after: moment) {
      shell.say(
        "\(found.name) is the leader in term \(found.term), \(Self.milliseconds(found.took)) "
          + "after \(before.members[dead].name) was killed.", .green)
      shell.say(
        "Writes paused for \(Self.milliseconds(gap)) and then resumed.", .green)
    }
  }

  func verify(_ writer: SteadyWriter, _ client: EtcdClient) async throws(DemoEnd) {
    title("Verify that no acknowledged write was lost")
    try await type([
      "apusctl", "get", "--prefix", SteadyWriter.prefix, "--count-only", "-w", "fields",
    ])
    var stored: [String: String] = [:]
    do throws(EtcdClientError) {
      for entry in try await client.get(.prefix(SteadyWriter.prefix)) {
        stored[entry.key.description] = entry.value.description
      }
    } catch {
      throw .broken("the keys cannot be read: \(error.message)")
    }
    let acknowledged = writer.acknowledged
    let lost = acknowledged.filter { stored[SteadyWriter.key($0)] != SteadyWriter.value($0) }
    let total = NumberText.grouped(acknowledged.count)
    if !lost.isEmpty {
      throw .broken("\(NumberText.grouped(lost.count)) of \(total) acknowledged writes are lost")
    }
    shell.say("All \(total) acknowledged writes are present with the correct values.", .green)
    let failed = writer.sent - acknowledged.count
    let summary = "\(NumberText.grouped(failed)) of \(count(writer.sent, "call")) failed"
    if failed == 0 {
      shell.say("\(summary).", .green)
    } else {
      shell.say("\(summary): \(writer.lastError)")
    }
    try await pause()
  }

  private func bringBack(_ probe: DemoProbe) async throws(DemoEnd) {
    title("Restart the killed member")
    let start = ContinuousClock.now
    try await type(["launcher", "restart", "down"])
    while await !probe.allHoldTheSame() {
      guard .now - start < Self.failoverTimeout else {
        throw .broken("the members' hashes differ")
      }
      try await rest(.milliseconds(20))
    }
    let took = Self.milliseconds(.now - start)
    shell.say("The member caught up \(took) after the command: all hashes are equal.", .green)
    try await type(["apusctl", "endpoint", "hashkv", "-w", "table"])
    try await pause()
  }

  // MARK: Means

  func whileWriting(
    _ writer: SteadyWriter, _ body: () async throws(DemoEnd) -> Void
  ) async throws(DemoEnd) {
    async let writing: Void = writer.run()
    var end: DemoEnd?
    do throws(DemoEnd) { try await body() } catch { end = error }
    writer.stop()
    await writing
    if let end { throw end }
  }

  func makeClient(_ endpoints: [String]) throws(DemoEnd) -> EtcdClient {
    do throws(EtcdClientError) {
      return try EtcdClient(endpoints: endpoints)
    } catch {
      throw .broken(error.message)
    }
  }

  private var members: Range<Int> { DemoFolder.members.indices }

  func title(_ text: String) { shell.say("\n# \(text)", .cyan) }

  private func pause() async throws(DemoEnd) { try await rest(Self.readingTime) }

  func rest(_ time: Duration) async throws(DemoEnd) {
    if !isInterrupted { try? await Task.sleep(for: time) }
    if isInterrupted { throw .interrupted }
  }

  /// Shows a command, runs it, and shows its output.
  @discardableResult
  func type(_ words: [String]) async throws(DemoEnd) -> String {
    shell.show(words)
    let outcome = try await perform(words)
    Files.writeAll(STDOUT_FILENO, outcome.output)
    if isInterrupted { throw .interrupted }
    if !outcome.hasSucceeded { throw .broken("the command failed: \(exitText(outcome.exit))") }
    return outcome.output
  }

  func perform(_ words: [String]) async throws(DemoEnd) -> CommandOutcome {
    if isInterrupted { throw .interrupted }
    let result = await withCheckedContinuation {
      (continuation: CheckedContinuation<Result<CommandOutcome, SystemCallError>, Never>) in
      do throws(SystemCallError) {
        try shell.start(words) { continuation.resume(returning: .success($0)) }
      } catch {
        continuation.resume(returning: .failure(error))
      }
    }
    do throws(SystemCallError) { return try result.get() } catch {
      throw .broken(error.description)
    }
  }

  private func report() async throws(DemoEnd) -> ClusterReport {
    let outcome = try await perform(["launcher", "status", "-o", "json"])
    guard let report = JSONValue(parsing: outcome.output).flatMap(ClusterReport.init(json:)) else {
      throw .broken("launcher status: \(outcome.output)")
    }
    return report
  }

  /// Unless the story has stopped it already.
  private func stopCluster() async {
    var rounds = 0
    while let cluster {
      // The second signal kills at once what has not ended after the first.
      if rounds % 150 == 0 { cluster.signal(SIGTERM) }
      rounds += 1
      try? await Task.sleep(for: .milliseconds(100))
    }
  }

  static func milliseconds(_ time: Duration) -> String {
    NumberText.grouped(Int(saturating: (time.inSeconds * 1000).rounded())) + " ms"
  }
}
