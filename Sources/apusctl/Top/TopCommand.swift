// top

import ApusBase
import ApusCommandKit
import ApusDiagnosis
import EtcdAPI
import EtcdClient
import Glibc

enum TopCommand {
  static let spec = {
    var spec = CommandSpec(
      "top", "[options]", "Shows a live view of the members' status and load",
      details: """
        Shows a live view of the members: each member's role, replication lag in Raft entries,
        request rates, database size and alarms.

        On a terminal, the view refreshes until Ctrl-C. Otherwise it is printed once. Rates are
        computed from the members' /metrics.
        """,
      group: .cluster,
      flags: [
        FlagSpec("interval", .duration, "2s", "Time between refreshes"),
        FlagSpec(
          "count", .int64, "0",
          "Number of tables to print; 0 means until Ctrl-C on a terminal, otherwise one"),
      ], action: run)
    spec.needsWholeName = true
    return spec
  }()

  /// For a member that may be down.
  private static let patience = CallOptions.Timeout.after(.seconds(1))

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let interval = max(call.flags.duration("interval"), .milliseconds(100))
    let session = try await call.connect()
    let isLive = isatty(STDOUT_FILENO) == 1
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
    var before: [MemberSample] = []
    var time = ContinuousClock.now
    var shown: Int64 = 0
    while count == 0 || shown < count {
      let members = try await look(session)
      let now = ContinuousClock.now
      // Rates need two looks; who waits at a terminal gets the rest at once.
      if isLive || !before.isEmpty {
        let table = MemberSample.table(members, before: before, seconds: (now - time).inSeconds)
        // Home, and whatever stands below is gone.
        let home = isLive ? Array("\u{1b}[H\u{1b}[J".utf8) : []
        session.console.write(home + table.drawn(hasColours: session.console.coloursOutput))
        shown += 1
      }
      (before, time) = (members, now)
      guard count == 0 || shown < count else { return }
      guard (try? await Task.sleep(for: interval)) != nil else { return }
    }
  }

  /// Asks all members at the same time; those that are down are part of the answer.
  private static func look(_ session: Session) async throws(CommandFailure) -> [MemberSample] {
    let client = session.client
    let members = try await reporting { () async throws(EtcdClientError) in
      try await client.memberList(linearizable: false).members.sorted { $0.name < $1.name }
    }
    // Without a quorum nobody knows of alarms, and the table is wanted all the more.
    let alarms =
      (try? await client.alarm(Etcdserverpb_AlarmRequest(), CallOptions(timeout: patience))
        .alarms) ?? []
    return await withTaskGroup(of: (Int, MemberSample).self) { group in
      for (index, member) in members.enumerated() {
        var sample = MemberSample(
          id: member.id, name: member.name, url: member.clientUrls.first ?? "")
        sample.isLearner = member.isLearner
        sample.alarms = alarms.filter { $0.memberID == member.id }
          .map { SimplePrinter.alarmName($0.alarm) }
        let known = sample
        group.addTask { (index, await ask(known, client)) }
      }
      var samples: [(Int, MemberSample)] = []
      for await sample in group { samples.append(sample) }
      return samples.sorted { $0.0 < $1.0 }.map(\.1)
    }
  }

  private static func ask(_ member: MemberSample, _ client: EtcdClient) async -> MemberSample {
    var member = member
    guard let endpoint = try? Endpoint(member.url) else { return member }
    member.status = try? await client.status(endpoint: endpoint, timeout: patience)
    guard member.status != nil,
      let page = try? await client.metrics(endpoint: endpoint, timeout: .seconds(1))
    else { return member }
    let metrics = Metrics(text: page.text)
    member.puts = metrics["etcd_mvcc_put_total"] ?? metrics["etcd_debugging_mvcc_put_total"]
    member.reads = metrics["etcd_mvcc_range_total"] ?? metrics["etcd_debugging_mvcc_range_total"]
    return member
  }
}
