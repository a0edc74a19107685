// Ranges of keys as the command line names them.

import ApusBase
import ApusCommandKit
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
