// Ranges of keys as the command line names them.

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

extension KeyRange {
  /// The key and range end for `--prefix` and `--from-key`, of which at most one is set.
  static func resolve(
    key: String, end: String?, isPrefix: Bool, isFromKey: Bool
  ) -> (key: Data, end: Data) {
    let key = Data(RawText.bytes(key))
    if isPrefix || isFromKey {
      if key.isEmpty { return (zero, zero) }
      return (key, isPrefix ? Self.end(ofPrefix: key) : zero)
    }
    return (key, Data(RawText.bytes(end ?? "")))
  }
}

extension Etcdserverpb_RangeRequest {
  init(prefix: Data, revision: Int64) {
    self.init()
    key = prefix.isEmpty ? KeyRange.zero : prefix
    rangeEnd = KeyRange.end(ofPrefix: prefix)
    self.revision = revision
  }
}

extension EtcdClient {
  /// A response with only a header and the number of keys.
  func count(prefix: Data, revision: Int64) async throws(EtcdClientError)
    -> Etcdserverpb_RangeResponse
  {
    var request = Etcdserverpb_RangeRequest(prefix: prefix, revision: revision)
    request.countOnly = true
    return try await range(request)
  }
}
