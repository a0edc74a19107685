import ApusBase
import EtcdAPI
import EtcdClient
import FoundationEssentials

/// Reads the past of one key with the ordinary API, so it works on etcd too.
struct KeyHistory {
  /// Older etcd releases report progress even before their next round of old events, every 100 ms.
  private static let progressInterval = Duration.milliseconds(300)

  let key: Data
  let client: EtcdClient

  /// The key at a revision, of which 0 is the newest, and that revision.
  func pair(at revision: Int64) async throws(EtcdClientError) -> (Mvccpb_KeyValue?, Int64) {
    var request = Etcdserverpb_RangeRequest()
    (request.key, request.revision) = (key, revision)
    let response = try await client.range(request)
    return (response.kvs.first, revision > 0 ? revision : response.header.revision)
  }

  /// Nil if that value has been compacted.
  func pair(before revision: Int64) async throws(EtcdClientError) -> Mvccpb_KeyValue? {
    do { return try await pair(at: revision - 1).0 } catch {
      guard error.matches(.compacted) else { throw error }
      return nil
    }
  }

  /// Only a watch finds past deletions. It reports its progress once it has sent them all.
  func lastDeletion(through end: Int64, from start: Int64 = 1) async throws(EtcdClientError)
    -> Int64?
  {
    var request = Etcdserverpb_WatchCreateRequest()
    (request.key, request.startRevision, request.filters) = (key, start, [.noput])
    let stream = try client.watch(request, requireLeader: true, timeout: .standard)
    let asking = Task {
      while (try? await Task.sleep(for: Self.progressInterval)) != nil { stream.requestProgress() }
    }
    defer {
      asking.cancel()
      stream.cancel()
    }
    var last: Int64?
    while let response = try await stream.next() {
      if response.compactRevision > start {
        return try await lastDeletion(through: end, from: response.compactRevision)
      }
      if response.canceled { throw EtcdClientError(.aborted, WatchCommand.reason(response)) }
      last = response.events.map(\.kv.modRevision).last { $0 <= end } ?? last
      if response.events.isEmpty, response.header.revision >= end { break }
    }
    return last
  }
}
