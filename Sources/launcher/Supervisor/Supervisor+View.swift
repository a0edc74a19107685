// The members at work, above the log.

import ApusActors
import ApusBase
import ApusConfiguration
import Glibc

extension Supervisor {
  private static let viewTime: Duration = .milliseconds(500)

  func openView() {
    watch = MemberWatch()
    // What these signals do otherwise is right without a view.
    try? handle(signal: SIGWINCH) { self.console.redraw() }
    try? handle(signal: SIGTSTP) { self.console.suspend() }
    showView()
    Task { await self.watchMembers() }
  }

  func closeView() {
    guard watch != nil else { return }
    watch = nil
    console.show(nil)
  }

  /// Asks, draws and waits until the view is closed.
  private func watchMembers() async {
    var client: (ClusterClient, plans: [MemberPlan])?
    defer { client?.0.close() }
    while watch != nil {
      let asked = members.filter(\.isAwake)
      // A member that was added or restarted may have another address or certificate.
      let plans = members.map { directPlan(of: $0) }
      if client?.plans != plans {
        client?.0.close()
        client = (try? ClusterClient(plans, in: cluster, user: nil))
          .map { ($0, plans) }
      }
      if let client = client?.0 { await ask(asked, client) }
      guard watch != nil else { return }
      watch?.endRound()
      showView()
      await wait(atMost: Self.viewTime) { self.watch == nil }
    }
  }

  private func ask(_ asked: [ManagedMember], _ client: ClusterClient) async {
    let plans = asked.map { ($0.number, $0.starts, directPlan(of: $0)) }
    await withTaskGroup(of: (Int, Int, MemberAnswer?).self) { group in
      for (number, run, plan) in plans {
        group.addTask { (number, run, await client.answer(of: plan)) }
      }
      for await (number, run, answer) in group {
        watch?.add(answer, of: number, run: run, at: .now)
      }
    }
  }

  func showView() {
    guard let watch else { return }
    let reports = report().members
    let rows = zip(members, reports).map { member, report in
      watch.row(report, of: member.number, run: member.starts)
    }
    let up = Clock.uptime(seconds: Int((Instant.now - startedAt).components.seconds))
    let leads =
      watch.leader.flatMap { leader in
        members.first { $0.number == leader.member }.map {
          "\($0.name) leads in term \(leader.term)"
        }
      } ?? "no leader"
    let address = webUI.map { ", web UI: \($0)" } ?? ""
    console.show(
      ClusterView(
        title: "\(count(rows.count, "member")), \(leads), up \(up)\(address)", rows: rows,
        writes: watch.writes,
        hint:
          "Ctrl-C stops the cluster. In another shell, try: launcher kill leader\(configOption)",
        advice: cluster.certificateDirectory == nil
          ? nil
          : "Clients need a certificate. In their shell, run: eval \"$(launcher env\(configOption))\""
      ))
  }
}
