import ApusSimulation
import ArgumentParser

struct VersionsCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "versions",
    abstract: "Try every short history of three members that swap their programs.")

  @Option(help: "Steps after the founding, among them faults.")
  var steps = 2

  @Option(help: "Steps in the histories without faults.")
  var healthySteps = 3

  func run() throws {
    let searches = [
      VersionSearch(steps: steps, healthySteps: 0),
      VersionSearch(steps: 0, healthySteps: healthySteps),
    ]
    for search in searches {
      print("\(search.histories) histories")
      for finding in search.findings {
        print(
          "  \(finding.exception ?? "BUG"): \(finding.fault), \(finding.count) times, first: \(finding.history)"
        )
      }
    }
    var hasFailed = searches.flatMap(\.findings).contains { $0.exception == nil }
    for exception in searches[0].unusedExceptions {
      print("\(exception): NOT NEEDED; remove it, and its row in docs/known-problems.md")
      hasFailed = true
    }
    for plant in VersionPlant.allCases {
      let finding = VersionSearch(steps: 2, healthySteps: 0, plant: plant).plantFound
      print("\(plant): " + (finding.map { "\($0.fault): \($0.history)" } ?? "NOT FOUND"))
      if finding == nil { hasFailed = true }
    }
    if hasFailed { throw ExitCode(1) }
  }
}
