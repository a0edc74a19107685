import ApusSimulation
import ArgumentParser
import Glibc

/// Plants each known bug in turn: the simulation has to find it.
struct PlantsCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "plants",
    abstract: "Inject known bugs one at a time, and check that the simulator finds each.")

  @Option(help: "Maximum number of seeds to try for each bug.")
  var seeds: UInt64 = 500

  func run() throws {
    var missed: [String] = []
    for plant in Plant.allCases {
      var template = RunRequest(seed: 0)
      template.plant = plant
      template.layer = plant.layer
      let farm = Farm(template: template, jobs: 1)
      let report = farm.run(SeedRange(1...seeds))
      // What fails without the plant is another matter.
      let failure = report.failures.first { farm.failure(of: healthy(template, $0.seed)) == nil }
      if let failure {
        print("\(plant): found by seed \(failure.seed): \(failure.reason.prefix(110))")
      } else {
        print("\(plant): NOT FOUND in \(seeds) seeds")
        missed.append(plant.rawValue)
      }
      fflush(nil)
    }
    guard missed.isEmpty else { throw ExitCode(1) }
  }

  /// The same run without the bug.
  private func healthy(_ template: RunRequest, _ seed: UInt64) -> RunRequest {
    var request = template
    request.seed = seed
    request.plant = nil
    return request
  }
}
