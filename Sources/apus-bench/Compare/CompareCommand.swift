// The same loads on two clusters.

import ApusActors
import ApusBase
import ArgumentParser

struct CompareCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "compare",
    abstract: "Puts the same loads on two clusters in turns, and shows both in one table.",
    discussion: """
      For clusters that are not in use: the loads take all there is. Keys go under --prefix, where \
      there must be none, and are deleted at the end. Their history stays until the next compaction: \
      up to 1 GB with three rounds. Certificates and user are the same for both clusters.
      """)

  @OptionGroup var server: ServerOptions
  @OptionGroup var output: OutputOptions

  @Option(help: ArgumentHelp("The servers of the other cluster.", valueName: "endpoints"))
  var against: String

  @Option(help: "What all keys begin with.")
  var prefix = "apus-bench/"

  @Option(help: "Different keys. Each is put, and as many are changed at random, before the loads.")
  var keySpace = 100_000

  @Option(help: "How often each cluster gets each load; the round of the median rate counts.")
  var rounds = 3

  @Option(name: .shortAndLong, help: "Seconds of a round.")
  var duration = 2.0

  func validate() throws {
    guard rounds > 0, duration > 0, duration < 1e6 else {
      throw ValidationError("--rounds and --duration must be positive")
    }
    guard (100...1 << 32).contains(keySpace), !prefix.isEmpty else {
      throw ValidationError("--key-space must be at least 100, and --prefix not empty")
    }
  }

  func run() async throws {
    DescriptorLimit.raise()
    var clusters: [ComparedCluster] = []
    let outcome: Result<Comparison, any Error>
    do {
      for endpoints in [server.endpoints, against] {
        clusters.append(
          try await ComparedCluster(endpoints, server, prefix: prefix, keySpace: keySpace))
      }
      outcome = .success(try await compare(clusters))
    } catch {
      outcome = .failure(error)
    }
    for cluster in clusters { await cluster.cleanUp() }
    let comparison = try outcome.get()
    print(output.json ? comparison.json.spacedText + "\n" : comparison.table, terminator: "")
  }

  private func compare(_ clusters: [ComparedCluster]) async throws -> Comparison {
    for cluster in clusters {
      output.progress.line("\(cluster.name): putting \(NumberText.grouped(keySpace)) keys")
      try await cluster.fill()
    }
    var comparison = Comparison(first: clusters[0].name, second: clusters[1].name)
    for (number, load) in ComparedLoad.all.enumerated() {
      output.progress.line("\(number + 1) of \(ComparedLoad.all.count): \(load.title)")
      var (first, second): ([Report], [Report]) = ([], [])
      for _ in 0..<rounds {
        first.append(try await clusters[0].run(load, for: .seconds(duration)))
        second.append(try await clusters[1].run(load, for: .seconds(duration)))
      }
      comparison.add(load.title, first, second)
    }
    return comparison
  }
}
