// top

import ApusBase
import ApusCommandKit
import ApusDiagnosis
import EtcdAPI

enum TopCommand {
  static let spec = CommandSpec(
    "top", "[options]", "Shows a live view of the members' status and load",
    details: """
      Shows a live view of the members: each member's role, replication lag in Raft entries,
      request rates, database size and alarms. The busiest prefixes and clients follow below.

      On a terminal, the view refreshes until Ctrl-C. Otherwise it is printed once. Rates are
      computed from the members' /metrics. A member is "unreachable" if it does not answer this
      host, although other members are connected to it.
      """,
    group: .cluster,
    flags: [
      FlagSpec("interval", .duration, "2s", "Time between refreshes"),
      FlagSpec(
        "count", .int64, "0",
        "Number of tables to print; 0 means until Ctrl-C on a terminal, otherwise one"),
    ], needsWholeName: true, action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let interval = max(call.flags.duration("interval"), .milliseconds(100))
    let session = try await call.connect()
    let isLive = session.console.isOutputTerminal
    let given = call.flags.int64("count")
    let count = given > 0 || isLive ? given : 1
    let interruption = try Interruption()
    do throws(CommandFailure) {
      try await interruption.cancelling { () async throws(CommandFailure) in
        try await show(session, interval, count: count, isLive: isLive)
      }
    } catch {
      if !interruption.isRaised { throw error }
    }
  }

  /// - Parameter count: 0 for no end.
  private static func show(
    _ session: Session, _ interval: Duration, count: Int64, isLive: Bool
  ) async throws(CommandFailure) {
    let probe = ClusterProbe(session: session, timeout: .seconds(1))
    var before: ClusterProbe.Survey?
    var time = ContinuousClock.now
    var shown: Int64 = 0
    while count == 0 || shown < count {
      let survey = try await probe.survey(after: before)
      guard !survey.members.isEmpty else {
        throw CommandFailure(
          CommandFailure.Code.error, "no endpoint serves requests; apusctl doctor shows why")
      }
      let now = ContinuousClock.now
      // Rates need two surveys, but a terminal shows the other columns at once.
      if isLive || before != nil {
        let table = table(survey, before, seconds: (now - time).inSeconds)
          .table(width: session.console.terminalWidth())
        let busiest = await UsageQuery(session: session, timeout: .seconds(1))
          .busiest(of: survey.members)
        // Moves the cursor home and clears the screen.
        if isLive { session.console.writeVerbatim(Array("\u{1b}[H\u{1b}[J".utf8)) }
        session.console.print(table)
        for line in busiest { session.console.print(line) }
        shown += 1
      }
      (before, time) = (survey, now)
      guard count == 0 || shown < count else { return }
      guard (try? await Task.sleep(for: interval)) != nil else { return }
    }
  }

  private static func table(
    _ survey: ClusterProbe.Survey, _ before: ClusterProbe.Survey?, seconds: Double
  ) -> TopTable {
    let figures = ClusterFigures(
      members: survey.members.map { $0.compared(with: before?.members ?? []) },
      keys: .failure(Unseen("not sampled")), time: WallClock.now.inSeconds, window: seconds)
    var urls: [UInt64: String] = [:]
    for member in survey.list.members { urls[member.id] = member.clientUrls.first }
    return TopTable(figures: figures, urls: urls)
  }
}
