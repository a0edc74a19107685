import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

/// The keys with one prefix, in key order.
protocol KeySource {
  /// Returns nil at the end.
  mutating func nextPage() async throws(CommandFailure) -> [Mvccpb_KeyValue]?
}

/// The keys of a running cluster at one revision.
struct ClusterKeys: KeySource {
  private static let pageBytes = 8 << 20
  private static let pageKeysMax: Int64 = 10_000

  private let client: EtcdClient
  private let survivesCompaction: Bool
  private var request: Etcdserverpb_RangeRequest
  private var isAtEnd = false
  /// The cluster's current revision when the last page was read.
  private(set) var clusterRevision: Int64 = 0
  var compactionAdvice = "Give the cluster's backup with --from"

  /// - Parameter survivesCompaction: continues with the current keys if the revision is compacted.
  init(_ client: EtcdClient, prefix: Data, revision: Int64, survivesCompaction: Bool = false) {
    self.client = client
    self.survivesCompaction = survivesCompaction
    request = Etcdserverpb_RangeRequest(prefix: prefix, revision: revision)
    request.limit = 16
  }

  mutating func nextPage() async throws(CommandFailure) -> [Mvccpb_KeyValue]? {
    guard !isAtEnd else { return nil }
    let page: Etcdserverpb_RangeResponse
    do { page = try await client.range(request) } catch {
      // Large values have followed small ones, and the response is above a limit on its size.
      if error.code == .resourceExhausted, request.limit > 1 {
        request.limit = max(request.limit / 16, 1)
        return []
      }
      guard error.reason == .compacted else { throw CommandFailure(error) }
      guard survivesCompaction else {
        throw CommandFailure(
          CommandFailure.Code.error,
          "revision \(request.revision) has been compacted. \(compactionAdvice)")
      }
      request.revision = 0
      return []
    }
    clusterRevision = page.header.revision
    guard page.more, let last = page.kvs.last else {
      isAtEnd = true
      return page.kvs
    }
    request.key = last.key + KeyRange.zero
    // A range has no limit in bytes, so the pages grow only while their values prove to be small.
    let largest = page.kvs.reduce(1) { max($0, $1.key.count + $1.value.count) }
    request.limit = min(request.limit * 4, Int64(Self.pageBytes / largest) + 1, Self.pageKeysMax)
    return page.kvs
  }
}

/// Reads a source key by key.
struct KeyStream {
  private var source: any KeySource
  private var page: ArraySlice<Mvccpb_KeyValue> = []

  init(_ source: any KeySource) { self.source = source }

  mutating func next() async throws(CommandFailure) -> Mvccpb_KeyValue? {
    while page.isEmpty, let next = try await source.nextPage() { page = next[...] }
    return page.popFirst()
  }
}
