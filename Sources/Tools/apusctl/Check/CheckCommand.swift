// check perf, check datascale

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

enum CheckCommand {
  private static func load(_ usage: String) -> FlagSpec {
    FlagSpec(
      "load", .string, "s", values: ["small", "medium", "large", "xLarge"],
      usage + ": s(small), m(medium), l(large), xl(xLarge)")
  }

  private static let cleaning: [FlagSpec] = [
    .toggle("auto-compact", "afterwards, discard the history of all keys"),
    .toggle("auto-defrag", "afterwards, defragment the endpoints"),
  ]

  static let spec = CommandSpec(
    "check", "", "Measures a cluster under a test load", group: .utility,
    subcommands: [
      CommandSpec(
        "perf", "[options]", "Writes test keys, and judges throughput and latency",
        examples: ["check perf --duration 10s"],
        flags: [
          load("size of the load"),
          FlagSpec(
            "prefix", .string, "/etcdctl-check-perf/",
            "unused prefix for the test keys"),
          FlagSpec("duration", .duration, "1m0s", "how long to write"),
        ] + cleaning, action: PerformanceCheck.run),
      CommandSpec(
        "datascale", "[options]",
        "Writes test keys, and reports how much memory they take",
        details: """
          Writes test keys, and reports how much memory they take

          Memory usage is read from /metrics of the first endpoint.
          """,
        flags: [
          load("size of the load"),
          FlagSpec(
            "prefix", .string, "/etcdctl-check-datascale/",
            "unused prefix for the test keys"),
        ] + cleaning, action: DataScaleCheck.run),
    ])

  /// The name of a workload: `s`, `m`, `l` or `xl`.
  static func model(_ call: Invocation) throws(CommandFailure) -> String {
    let load = call.flags.string("load")
    switch load {
    case "s", "small": return "s"
    case "m", "medium": return "m"
    case "l", "large": return "l"
    case "xl", "xLarge": return "xl"
    default:
      throw CommandFailure(CommandFailure.Code.badFeature, "unknown load option \(load)")
    }
  }

  /// Nothing of the user's may be under the prefix: it is deleted in the end.
  ///
  /// - Parameter advice: what to do, between the prefix and "first".
  static func checkIsEmpty(
    _ prefix: Data, _ session: Session, advice: String
  ) async throws(CommandFailure) {
    var request = Etcdserverpb_RangeRequest()
    request.key = prefix
    request.rangeEnd = KeyRange.end(ofPrefix: prefix)
    request.limit = 1
    let range = request
    let response = try await reporting { () async throws(EtcdClientError) in
      try await session.client.range(range)
    }
    guard response.kvs.isEmpty else {
      throw CommandFailure(
        CommandFailure.Code.invalidInput,
        "prefix \(GoText.quote(prefix)) has keys. Delete with \(advice) first")
    }
  }

  private static let patience = CallOptions.Timeout.after(.seconds(30))

  /// Deletes what the check has written, compacts and defragments, as far as the flags ask for it.
  static func cleanUp(
    _ prefix: Data, _ call: Invocation, _ session: Session
  ) async throws(CommandFailure) {
    let console = call.console
    var request = Etcdserverpb_DeleteRangeRequest()
    request.key = prefix
    request.rangeEnd = KeyRange.end(ofPrefix: prefix)
    let deletion = request
    let revision: Int64
    do throws(EtcdClientError) {
      let response = try await session.client.deleteRange(deletion, CallOptions(timeout: patience))
      revision = response.header.revision
    } catch {
      return console.print("FAIL: Cleanup failed during key deletion: ERROR(\(error))")
    }
    if call.flags.bool("auto-compact") {
      console.print("Compacting with revision \(revision)")
      try await reporting { () async throws(EtcdClientError) in
        var compaction = Etcdserverpb_CompactionRequest()
        compaction.revision = revision
        compaction.physical = true
        _ = try await session.client.compact(compaction, CallOptions(timeout: .whileConnected))
      }
      console.print("Compacted with revision \(revision)")
    }
    guard call.flags.bool("auto-defrag") else { return }
    for endpoint in session.endpoints {
      let name = GoText.quote(endpoint.description)
      console.print("Defragmenting \(name)")
      try await reporting { () async throws(EtcdClientError) in
        _ = try await session.client.defragment(endpoint: endpoint, timeout: .whileConnected)
      }
      console.print("Defragmented \(name)")
    }
  }

  /// Runs `body`; a terminal shows how far `done` has come meanwhile.
  static func showing<Value>(
    _ title: String, total: Int, done: @escaping @Sendable () -> Int, _ body: () async -> Value
  ) async -> Value {
    let display = Task.detached {
      let bar = ProgressBar(title, total: total)
      var shown = 0
      while (try? await Task.sleep(for: .milliseconds(200))) != nil {
        let now = done()
        bar.advance(now - shown)
        shown = now
      }
      bar.clear()
    }
    let value = await body()
    display.cancel()
    // What is printed next must not stand behind the bar.
    await display.value
    return value
  }

  /// Whether there were none.
  static func report(errors: [String: Int], _ console: Console) -> Bool {
    guard !errors.isEmpty else { return true }
    console.print("FAIL: too many errors")
    for (error, count) in errors.sorted(by: { $0.key < $1.key }) {
      console.print("FAIL: ERROR(\(error)) -> \(count)")
    }
    return false
  }
}
