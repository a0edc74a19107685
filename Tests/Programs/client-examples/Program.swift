// Runs what the pages of EtcdClient show, against a cluster. Tests/Process/System/API/test_client.py
// compares what it prints.

import EtcdClient
import Glibc

@main
enum Program {
  static func main() async throws {
    let words = Array(CommandLine.arguments.dropFirst())
    guard words.count >= 2 else {
      print("usage: client-examples COMMAND|CALLS ENDPOINT,... [LOCK...]")
      exit(2)
    }
    let command = words[0]
    let endpoints = words[1].split(separator: ",").map(String.init)
    let client = try EtcdClient(endpoints: endpoints)
    defer { client.close() }
    switch command {
    case "examples": try await runExamples(client)
    case "endurance": try await Endurance.run(client)
    case "data": try await Checks.data(client)
    case "identities": try await Checks.identities(endpoints)
    case "churn": try await Checks.churn(endpoints)
    case "copy": try await Following.copy(client)
    case "unchecked-copy": try await Following.copyWithoutHealthChecks(endpoints)
    case "revisions": try await Following.revisions(client)
    case "work": await Recorder.work(client, locks: Array(words[2...]))
    case "occupy": await Recorder.occupy(words[2], client)
    default:
      // For counting what a call costs.
      for _ in 0..<(Int(command) ?? 0) { _ = try await client.get("greeting") }
    }
  }

  private static func runExamples(_ client: EtcdClient) async throws {
    try await GettingStartedExamples.readManyKeys(client)
    try await beside({ try await GettingStartedExamples.followChanges(client) }) {
      try await client.put("services/web/3", "10.0.0.3:80")
      try await client.delete(.prefix("services/"))
    }
    try await GettingStartedExamples.pay(client)
    try await client.put("accounts/alice", "100")
    try await beside({ try await WatchingExamples.seeTransactions(client) }) {
      try await GettingStartedExamples.pay(client)
      try await GettingStartedExamples.pay(client)
    }

    try await client.put("settings/size", "5")
    try await beside({ try await WatchingExamples.keepACopy(client) }) {
      try await client.commit(.then(.put("settings/color", "red"), .delete("settings/size")))
    }
    try await beside({ try await WatchingExamples.missNothing(client) }) {
      try await client.commit(.then(.put("settings/color", "green"), .put("settings/size", "6")))
    }
    try await beside({ try await WatchingExamples.showOldValues(client) }) {
      try await client.put("settings/color", "blue")
    }

    try await OwnershipExamples.register(client)
    print("services left:", try await client.count(.prefix("services/")))
    try await OwnershipExamples.lock(client)
    try await client.withLock("jobs/nightly") { _ in
      try await OwnershipExamples.lockWithPatience(client)
    }
    for _ in 0..<2 { try await OwnershipExamples.count(client) }
    print("count:", try await client.get("count")?.value ?? "none")
    try await beside({ try await OwnershipExamples.seeLeaders(client) }) {
      try await OwnershipExamples.lead(client)
    }

    try await client.put("greeting", "hello")
    try await ConnectionExamples.hurry(client)
    try await ConnectionExamples.tellErrorsApart(client, EtcdClient.Lease(id: 12345))

    try await ClusterExamples.showMembers(client)
    try await ClusterExamples.backUp(client)
    try await ClusterExamples.freeSpace(client)
    try await ClusterExamples.addUser(client)
    print("app may", try await client.auth.permissions(of: "app"))
  }

  /// Runs an example that has no end of its own while `body` gives it something to see.
  private static func beside(
    _ example: @escaping @Sendable () async throws -> Void, _ body: () async throws -> Void
  ) async throws {
    let task = Task { try await example() }
    try await Task.sleep(for: .milliseconds(500))
    try await body()
    try await Task.sleep(for: .milliseconds(500))
    task.cancel()
    if case .failure(let error) = await task.result,
      (error as? EtcdClientError)?.code != .cancelled, !(error is CancellationError)
    {
      throw error
    }
  }
}
