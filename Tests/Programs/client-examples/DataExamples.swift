import EtcdClient

enum DataExamples {
  private struct Limits: Codable { var connections: Int }

  static func useNamespace(_ client: EtcdClient) async throws {
    let shop = client.with(namespace: "shop/")
    try await shop.put("color", "red")  // Stored as "shop/color".
  }

  static func storeJSON(_ client: EtcdClient) async throws {
    try await client.put("limits/web", json: Limits(connections: 100))
    let limits = try await client.get("limits/web", as: Limits.self)
    print("connections:", limits?.connections ?? 0)
  }

  static func createAll(_ client: EtcdClient, _ names: [String]) async throws {
    let result = try await client.commit(
      .if(names.map { .isMissing($0) }).then(names.map { .put($0, "reserved") }))
    print(result.succeeded ? "reserved all" : "reserved none")
  }

  static func countVisit(_ client: EtcdClient) async throws {
    try await client.atomically { transaction in
      let visits = try await transaction.get("visits")?.decoded(as: Int.self) ?? 0
      transaction.put("visits", "\(visits + 1)")
    }
  }

  actor Worker {
    private var tokens: [Int64] = []

    func run(_ client: EtcdClient) async throws {
      for _ in 0..<2 { try await client.withLock("reports") { tokens.append($0.fencingToken) } }
      print("tokens rise:", tokens[0] < tokens[1])
    }
  }
}
