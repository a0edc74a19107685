import EtcdAPI
import EtcdClient
import FoundationEssentials

/// Reads what follows a prefix up to the next slash, and skips the keys below that.
///
/// As in the web UI, a slash right after the prefix begins a name. So the top level shows `/app/`
/// rather than `/`, and `/app` lists what is in `/app/`.
struct LevelWalk {
  struct Entry {
    /// A whole key, or a prefix that ends with a slash.
    let name: Data
    let isPrefix: Bool
    var count: Int64 = 1
  }

  private static let pageKeysMin: Int64 = 16
  private static let pageKeysMax: Int64 = 2048
  private static let wideRangeKeys: Int64 = 10_000

  private let client: EtcdClient
  private let prefix: Data
  private var request: Etcdserverpb_RangeRequest
  /// The ends of the prefix and of ever longer prefixes of the current key. Requests stop at the last
  /// one, because etcd visits every key of a range to fill in `count`, whatever the limit.
  private var ends: [Data]

  init(_ client: EtcdClient, prefix: Data, revision: Int64) {
    (self.client, self.prefix) = (client, prefix)
    request = Etcdserverpb_RangeRequest(prefix: prefix, revision: revision)
    request.keysOnly = true
    request.limit = Self.pageKeysMin
    ends = [request.rangeEnd]
  }

  /// Returns nil at the end.
  mutating func nextPage() async throws(EtcdClientError) -> [Entry]? {
    guard let end = ends.last else { return nil }
    request.rangeEnd = end
    let page = try await client.range(request)
    var entries = entries(of: page.kvs)
    guard page.more, let last = entries.last else {
      ends.removeAll { $0 == end }
      request.key = end
      return entries
    }
    if last.isPrefix {
      entries[entries.count - 1].count =
        try await client.count(prefix: last.name, revision: request.revision).count
    }
    request.key = last.isPrefix ? KeyRange.end(ofPrefix: last.name) : last.name + KeyRange.zero
    request.limit = min(max(Int64(entries.count) * 4, Self.pageKeysMin), Self.pageKeysMax)
    let length = prefix.count + ends.count
    if page.count > Self.wideRangeKeys, length < last.name.count {
      ends.append(KeyRange.end(ofPrefix: last.name.prefix(length)))
    }
    return entries
  }

  private func entries(of pairs: [Mvccpb_KeyValue]) -> [Entry] {
    pairs.reduce(into: []) { entries, pair in
      let slash = pair.key.dropFirst(prefix.count + 1).firstIndex(of: UInt8(ascii: "/"))
      let name = slash.map { Data(pair.key[...$0]) } ?? pair.key
      if entries.last?.name == name {
        entries[entries.count - 1].count += 1
      } else {
        entries.append(Entry(name: name, isPrefix: slash != nil))
      }
    }
  }
}
