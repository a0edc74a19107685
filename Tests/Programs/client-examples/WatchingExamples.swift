import EtcdClient

enum WatchingExamples {
  private static func apply(_ settings: [String: String]) {
    print("settings:", settings.map { "\($0)=\($1)" }.sorted().joined(separator: " "))
  }

  static func missNothing(_ client: EtcdClient) async throws {
    var settings: [String: String] = [:]
    let current = try await client.get(.prefix("settings/"))
    for entry in current { settings[entry.key.string] = entry.value.string }

    for try await change in client.watch(.prefix("settings/"), from: current.revision + 1) {
      switch change.kind {
      case .put: settings[change.key.string] = change.value.string
      case .delete: settings[change.key.string] = nil
      }
      apply(settings)
    }
  }

  static func surviveCompaction(_ client: EtcdClient) async throws {
    while true {
      let current = try await client.get(.prefix("settings/"))
      apply(Dictionary(uniqueKeysWithValues: current.map { ($0.key.string, $0.value.string) }))
      do {
        for try await change in client.watch(.prefix("settings/"), from: current.revision + 1) {
          print("\(change.key) is \(change.kind == .put ? change.value : "gone")")
        }
      } catch {
        guard error.reason == .compacted else { throw error }
      }
    }
  }

  static func showOldValues(_ client: EtcdClient) async throws {
    for try await change in client.watch("settings/color", returnsPrevious: true) {
      print("from \(change.previous?.value ?? "nothing") to \(change.value)")
    }
  }
}
