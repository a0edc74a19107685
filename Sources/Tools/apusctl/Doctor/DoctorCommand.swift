// doctor

import ApusBase
import ApusCommandKit
import ApusDiagnosis
import EtcdClient

enum DoctorCommand {
  static let spec = CommandSpec(
    "doctor", "[options]", "Diagnoses cluster health and performance, and recommends fixes",
    details: """
      Diagnoses cluster health and performance, and recommends fixes.

      Requests each member's status, scrapes its metrics twice, and looks at the largest and
      busiest keys and the slowest requests. The command is read-only. It exits with 0 if it
      finds no problem.
      """,
    group: .cluster,
    flags: [
      FlagSpec("interval", .duration, "3s", "Time between the two scrapes of the metrics"),
      FlagSpec(
        "election-timeout", .duration, "1s",
        "Election timeout of the members, which they do not report"),
      FlagSpec(
        "keys", .bool, "true", "Also look at the largest and busiest keys, and the slowest requests"
      ),
    ], needsWholeName: true, action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let session = try await call.connect(toleratesOutage: true)
    guard [.simple, .json, .table].contains(session.format) else { throw session.unsupported }
    let examination = Examination(
      session: session, interval: max(call.flags.duration("interval"), .zero),
      looksAtKeys: call.flags.bool("keys"))
    var figures = try await examination.figures()
    figures.electionTimeout = call.flags.duration("election-timeout")
    let checkup = Checkup(figures)
    switch session.format {
    case .json: session.console.print(checkup.json.prettyText())
    case .table: session.console.print(table(checkup).printable)
    default: show(checkup, session.console)
    }
    if !checkup.isHealthy { throw CommandFailure(CommandFailure.Code.error, nil) }
  }

  private static func table(_ checkup: Checkup) -> Table {
    Table(
      header: ["check", "state", "figure"],
      rows: checkup.outcomes.flatMap { outcome in
        lines(outcome).map { [outcome.check, outcome.state.rawValue, $0] }
      })
  }

  private static func lines(_ outcome: Outcome) -> [String] {
    outcome.findings.isEmpty
      ? (outcome.seen.isEmpty ? [] : [outcome.seen] + outcome.details)
        + outcome.unseen.map { "not checked: \($0)" }
      : outcome.findings.map(\.text)
  }

  private static func show(_ checkup: Checkup, _ console: Console) {
    func column(_ text: String, _ width: Int) -> String {
      (text + " ").padded(to: width)
    }
    for outcome in checkup.outcomes {
      let state = outcome.state == .unseen ? "-" : outcome.state.rawValue
      let head = column(state, 10) + column(outcome.check, 14)
      let indent = column("", head.count)
      if outcome.findings.isEmpty {
        for (index, line) in lines(outcome).enumerated() {
          console.print((index == 0 ? head : indent) + line.printable)
        }
      }
      for finding in outcome.findings {
        console.print(head + finding.text.printable, .boldRed)
        console.print(indent + "-> " + finding.advice.printable)
      }
    }
    let count = checkup.findings.count
    console.print("")
    if count == 0 {
      console.print("No problems found.", .green)
    } else {
      console.print(count == 1 ? "1 problem found." : "\(count) problems found.", .boldRed)
    }
  }
}
