import ApusSimulation
import ArgumentParser

@main
struct Simulate: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "simulate",
    abstract:
      "Runs clusters in a deterministic simulation, one per seed, and checks invariants at every "
      + "step.",
    subcommands: [RunCommand.self, PlantsCommand.self, VersionsCommand.self],
    defaultSubcommand: RunCommand.self)
}
