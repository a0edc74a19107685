import EtcdClient

enum WatchingExamples {
  private static func apply(_ settings: [EtcdClient.Bytes: EtcdClient.Bytes]) {
    print("settings:", settings.map { "\($0)=\($1)" }.sorted().joined(separator: " "))
  }

  static func keepACopy(_ client: EtcdClient) async throws {
    for try await settings in client.liveCopy(of: .prefix("settings/")) {
      apply(settings.entries.mapValues(\.value))
    }
  }

  static func missNothing(_ client: EtcdClient) async throws {
    let current = try await client.get(.prefix("settings/"))
    let watch = client.watch(.prefix("settings/"), from: current.revision + 1)
    for try await revision in watch.revisions {
      print("changed together: \(revision.changes.map(\.key))")
    }
  }

  static func seeTransactions(_ client: EtcdClient) async throws {
    for try await revision in client.watch(.prefix("accounts/")).revisions {
      print("changed together: \(revision.changes.map(\.key))")
    }
  }

  static func showOldValues(_ client: EtcdClient) async throws {
    for try await change in client.watch("settings/color", returnsPrevious: true) {
      print("from \(change.previous?.value ?? "nothing") to \(change.value)")
    }
  }
}
