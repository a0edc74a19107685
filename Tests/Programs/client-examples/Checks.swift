// Behaviour that Tests/Process/System/API/test_client.py checks against real servers.

import EtcdClient
import Glibc

enum Checks {
  /// Runs the examples for namespaces, JSON values and transactions, and prints their effects.
  static func data(_ client: EtcdClient) async throws {
    try await DataExamples.useNamespace(client)
    let shop = client.with(namespace: "shop/")
    try await client.put("shop0", "outside")
    try await shop.with(namespace: "a/").commit(.if(.isMissing("b")).then(.put("b", "nested")))
    print("stored:", try await client.get(.prefix("shop")).map(\.key.string))
    print("seen:", try await shop.get(.all).map(\.key.string))
    for try await change in shop.watch(.from("a"), from: 1) {
      print("watched:", change.key)
      break
    }
    try await shop.withLock("lock") { lock in
      print("locks:", try await client.count(.prefix("shop/lock/")))
      print("held:", try await shop.commit(.if(lock.isHeld)).succeeded)
    }
    print("deleted:", try await shop.delete(.all, returnsPrevious: true).previous.map(\.key.string))
    print("left:", try await client.get(.prefix("shop")).map(\.key.string))

    try await DataExamples.storeJSON(client)
    print("json:", try await client.get("limits/web")?.value ?? "none")
    do {
      _ = try await client.get("shop0", as: Int.self)
    } catch {
      print(error.code, error.message.prefix { $0 != ":" })
    }

    try await DataExamples.createAll(client, ["x", "y"])
    try await DataExamples.createAll(client, ["y", "z"])
    try await withThrowingDiscardingTaskGroup { group in
      for _ in 0..<20 { group.addTask { try await DataExamples.countVisit(client) } }
    }
    print("visits:", try await client.get("visits")?.value ?? "none")
    try await conflicts(client)

    let old = try await client.put("old", "1").revision
    try await client.put("old", "2")
    print("read at its revision:", try await client.get(.key("old"), at: old).revision == old)
    print("a free lock:", try await client.withLock("free", patience: .zero) { _ in "taken" })
    try await DataExamples.Worker().run(client)
  }

  private static func conflicts(_ client: EtcdClient) async throws {
    var seen: [String] = []
    try await client.atomically { transaction in
      _ = try await transaction.get("missing")
      if seen.isEmpty { try await client.commit(.then(.put("missing", ""), .put("x", "new"))) }
      seen.append(try await transaction.get("x")?.string ?? "none")
      transaction.delete("x")
      seen.append(try await transaction.get("x")?.string ?? "none")
    }
    print("attempts saw:", seen)
    do {
      try await client.atomically(maxAttempts: 2) { transaction in
        _ = try await transaction.get("y")
        try await client.put("y", "changed")
        transaction.put("never", "")
      }
    } catch let error as EtcdClientError {
      print(error.code, try await client.count(.key("never")))
    }
  }

  /// The working directory has the certificate of `root`. User `guest` has no permissions.
  static func identities(_ endpoints: [String]) async throws {
    func attempt(_ user: String, _ password: String, _ call: (EtcdClient) async throws -> Void)
      async throws
    {
      var configuration = EtcdClient.Configuration()
      configuration.tls = .init(
        trustedRoots: "ca.pem", certificate: "root.pem", privateKey: "root.key")
      configuration.credentials = .password(user: user, password: password)
      do {
        try await call(try EtcdClient(endpoints: endpoints, configuration: configuration))
        print(user, "succeeded")
      } catch let error as EtcdClientError {
        print(user, error.reason.map { "\($0)" } ?? error.message)
      }
    }
    try await attempt("guest", "secret") { client in
      try await client.put("key", "")
      print("authentication is disabled")
      try await attempt("root", "secret") { try await $0.auth.enable() }
      try await client.put("key", "")
    }
    try await attempt("guest", "secret") { try await $0.put("key", "") }
    try await attempt("root", "wrong") { try await $0.put("key", "") }
    try await attempt("root", "secret") { for try await _ in try $0.maintenance.snapshot() {} }
  }

  /// Prints by how many memory mappings the process grows for 200 clients. A stack is two.
  static func churn(_ endpoints: [String]) async throws {
    func mappings() -> Int {
      guard let file = fopen("/proc/self/maps", "r") else { return 0 }
      defer { fclose(file) }
      var lines = 0
      while case let byte = fgetc(file), byte != EOF { lines += byte == 10 ? 1 : 0 }
      return lines
    }
    let before = mappings()
    for _ in 0..<200 {
      let client = try EtcdClient(endpoints: endpoints)
      _ = try await client.get("key")
      client.close()
    }
    print(mappings() - before)
  }
}
