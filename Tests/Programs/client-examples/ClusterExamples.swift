import EtcdClient

enum ClusterExamples {
  static func showMembers(_ client: EtcdClient) async throws {
    for member in try await client.cluster.members() {
      guard let url = member.clientURLs.first else { continue }
      let status = try await client.maintenance.status(of: url)
      let role = status.leader == member.id ? "leads" : "follows"
      print("\(member.name) \(role), revision \(status.revision), \(status.fileBytes) bytes")
    }
  }

  static func backUp(_ client: EtcdClient) async throws {
    var backup: [UInt8] = []
    for try await piece in try client.maintenance.snapshot() { backup += piece }
    print("a whole backup:", backup.count % 512 == 32)  // Pages, and a checksum behind them.
  }

  static func freeSpace(_ client: EtcdClient) async throws {
    let revision = try await client.put("compaction/last", "now").revision
    try await client.maintenance.compact(to: revision)
    for alarm in try await client.maintenance.alarms() where alarm.kind == .noSpace {
      try await client.maintenance.disarm(alarm)
    }
  }

  static func addUser(_ client: EtcdClient) async throws {
    try await client.auth.addRole("app")
    try await client.auth.grant(.readWrite(.prefix("app/")), to: "app")
    try await client.auth.addUser("ada", password: "secret")
    try await client.auth.grant(role: "app", to: "ada")
  }
}
