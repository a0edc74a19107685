import ApusBase
import ApusSimulation
import ArgumentParser
import Glibc

struct RunCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "run", abstract: "Run seeds. This is the default command.")

  @Option(help: "Run one seed, and print the events that lead to a failure.")
  var seed: UInt64?
  @Option(help: "Run the seeds A..B, inclusive.")
  var seeds: SeedRange?
  @Option(help: "Number of worker processes.")
  var jobs = 1
  @OptionGroup var changes: RunChanges
  @Flag(help: .hidden)
  var worker = false
  @Flag(help: "Print each run's trace checksum.")
  var hashes = false
  @Option(help: "Start no more seeds after this many seconds.")
  var limit = Double.infinity
  @Flag(help: "Continue after a failure, and list all failures.")
  var all = false
  @Option(help: "Number of trace lines to print for a failure.")
  var lines = 60

  func run() throws {
    if let seed { return try runOne(seed) }
    guard let seeds else { throw ValidationError("specify --seed N or --seeds A..B") }
    if worker { return runWorker(seeds) }
    let farm = Farm(template: changes.request(0), jobs: jobs)
    let report = farm.run(seeds, hashes: hashes, goesOn: all, limit: limit)
    print(report.summary)
    guard let failure = report.failures.first else { return }
    if all { for failure in report.failures { print("\(failure.seed) \(failure.reason)") } }
    print("\nseed \(failure.seed) fails: \(failure.reason)\n")
    tell(failure, farm)
    throw ExitCode(1)
  }

  private func runOne(_ seed: UInt64) throws {
    var request = changes.request(seed)
    request.storyLines = lines
    let result = request.run()
    print(result.story.joined(separator: "\n"))
    print("\nseed \(seed), trace \(result.traceHash.hex), \(result.counts)")
    guard let violation = result.violation else { return }
    print("\(result.options)\n\n\(violation)")
    throw ExitCode(1)
  }

  /// One line per seed to the process that waits for it.
  private func runWorker(_ seeds: SeedRange) {
    for seed in seeds.range {
      let result = changes.request(seed).run()
      let end = result.violation.map { "violation \($0)" } ?? "ok"
      let line = "\(seed) \(result.traceHash) \(result.counts.encoded) \(end)"
      print(line.split(separator: "\n").joined(separator: " | "))
      fflush(nil)
      if result.violation != nil, !all { return }
    }
  }

  private func tell(_ failure: Farm.Failure, _ farm: Farm) {
    let request = changes.request(failure.seed)
    print("shrinking the failure ...")
    let shrunk = request.shrunk { farm.failure(of: $0)?.kind == failure.kind }
    var words = shrunk.command
    if lines != 60 { words += " --lines \(lines)" }
    // A trap would take this process along: the story is told by another one.
    fflush(nil)
    _ = farm.shell(words)
    print("\nto reproduce it: swift run -c release \(shrunk.command)")
    print("before shrinking: swift run -c release \(request.command)")
  }
}

/// Changes of what a seed draws, common to all commands.
struct RunChanges: ParsableArguments {
  @Option(help: "Layer to simulate: core, member, backup or autopilot.")
  var layer = "core"
  @Option(
    help:
      "Comma-separated faults to disable: \(FaultKind.allCases.map(\.rawValue).joined(separator: ", "))."
  )
  var without: String = ""
  @Option(help: "Simulated seconds during which faults are injected.")
  var seconds: Int?
  @Option(help: "Initial number of members.")
  var members: Int?
  @Option(help: "A known bug to inject: \(Plant.allCases.map(\.rawValue).joined(separator: ", ")).")
  var plant: String?
  @Option(
    help:
      "The incident that ends a run of the member layer: \(Drill.allCases.map(\.rawValue).joined(separator: ", "))."
  )
  var drill: String?

  func validate() throws {
    if Layer(rawValue: layer) == nil { throw ValidationError("no such layer: \(layer)") }
    if let plant, Plant(rawValue: plant) == nil { throw ValidationError("no such plant: \(plant)") }
    if let drill, Drill(rawValue: drill) == nil { throw ValidationError("no such drill: \(drill)") }
    for word in without.split(separator: ",") where FaultKind(rawValue: String(word)) == nil {
      throw ValidationError("no such fault: \(word)")
    }
  }

  func request(_ seed: UInt64) -> RunRequest {
    var request = RunRequest(seed: seed)
    request.layer = Layer(rawValue: layer) ?? .core
    request.without = without.split(separator: ",").compactMap { FaultKind(rawValue: String($0)) }
    request.seconds = seconds
    request.members = members
    request.plant = plant.flatMap(Plant.init(rawValue:))
    request.drill = drill.flatMap(Drill.init(rawValue:))
    return request
  }
}
