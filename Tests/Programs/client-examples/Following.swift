// Prints each state of the keys under `copy/`, for Tests/Process/System/API/test_client_copy.py.

import EtcdClient
import Glibc

enum Following {
  private static let keys = EtcdClient.Keys.prefix("copy/")

  private static func show(_ revision: Int64, _ entries: [EtcdClient.Bytes: EtcdClient.KeyValue]) {
    print(revision, entries.map { "\($0)=\($1.value)" }.sorted().joined(separator: " "))
    fflush(nil)
  }

  static func copy(_ client: EtcdClient) async throws {
    for try await state in client.liveCopy(of: keys) { show(state.revision, state.entries) }
  }

  static func copyWithoutHealthChecks(_ endpoints: [String]) async throws {
    var configuration = EtcdClient.Configuration()
    configuration.healthCheckInterval = nil
    try await copy(try EtcdClient(endpoints: endpoints, configuration: configuration))
  }

  /// Replays the whole history. After a compaction, it prints the oldest whole revision and ends.
  static func revisions(_ client: EtcdClient) async throws {
    var entries: [EtcdClient.Bytes: EtcdClient.KeyValue] = [:]
    do {
      for try await revision in client.watch(keys, from: 1).revisions {
        for change in revision.changes {
          entries[change.key] = change.kind == .put ? change.entry : nil
        }
        show(revision.number, entries)
      }
    } catch {
      guard let oldest = error.compactRevision else { throw error }
      print(oldest, "is the oldest")
    }
  }
}
