// Ranges of keys.

import ApusBase
package import FoundationEssentials

/// Bounds with a meaning of their own.
package enum KeyRange {
  /// The end that stands for "no upper bound", and the first key of all.
  package static let zero = Data([0])

  /// The smallest key greater than all keys with this prefix.
  package static func end(ofPrefix prefix: Data) -> Data { Data(Bytes(prefix).prefixEnd) }
}
