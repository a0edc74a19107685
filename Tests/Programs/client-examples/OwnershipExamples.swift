import EtcdClient

enum OwnershipExamples {
  private static func serveRequests() async throws { print("serving") }
  private static func runNightlyJob() async throws { print("the job runs") }
  private static func scheduleJobs() async throws {
    print("scheduling")
    // Long enough for others to see who leads.
    try await Task.sleep(for: .milliseconds(500))
  }

  static func register(_ client: EtcdClient) async throws {
    try await client.withLease(ttl: .seconds(10)) { lease in
      try await client.put("services/web/1", "10.0.0.1:80", lease: lease)
      try await serveRequests()
    }
  }

  static func lock(_ client: EtcdClient) async throws {
    try await client.withLock("jobs/nightly") { lock in
      try await runNightlyJob()
    }
  }

  static func lockWithPatience(_ client: EtcdClient) async throws {
    do {
      try await client.withLock("jobs/nightly", patience: .seconds(1)) { _ in
        try await runNightlyJob()
      }
    } catch let error as EtcdClientError where error.code == .deadlineExceeded {
      print("somebody else is at it")
    }
  }

  static func count(_ client: EtcdClient) async throws {
    try await client.withLock("counter") { lock in
      let count = Int(try await client.get("count")?.value.string ?? "") ?? 0
      let result = try await client.commit(.if(lock.isHeld).then(.put("count", "\(count + 1)")))
      guard result.succeeded else { throw CancellationError() }
    }
  }

  static func lead(_ client: EtcdClient) async throws {
    try await client.withLeadership(of: "scheduler", as: "node-1") { leadership in
      try await scheduleJobs()
    }
  }

  static func seeLeaders(_ client: EtcdClient) async throws {
    for try await leader in client.leaders(of: "scheduler") {
      print("\(leader.value) leads")
    }
  }
}
