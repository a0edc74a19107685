import EtcdClient

enum GettingStartedExamples {
  static func readManyKeys(_ client: EtcdClient) async throws {
    try await client.put("services/web/1", "10.0.0.1:80")
    try await client.put("services/web/2", "10.0.0.2:80")

    for service in try await client.get(.prefix("services/web/")) {
      print(service.value)
    }
  }

  static func followChanges(_ client: EtcdClient) async throws {
    for try await change in client.watch(.prefix("services/")) {
      switch change.kind {
      case .put: print("\(change.key) is at \(change.value)")
      case .delete: print("\(change.key) is gone")
      }
    }
  }

  static func pay(_ client: EtcdClient) async throws {
    let result = try await client.commit(
      .if(.value(of: "accounts/alice", .equal, "100"))
        .then(.put("accounts/alice", "90"), .put("accounts/bob", "10"))
        .else(.get("accounts/alice")))
    print(result.succeeded ? "paid" : "alice has \(result.entries.first?.value ?? "nothing")")
  }
}
