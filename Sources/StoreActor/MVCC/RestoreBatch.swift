import ApusBase
import Glibc

/// A batch of stored records that is sorted by key and then inserted into the index at startup.
///
/// Records are read in revision order, which is random with respect to keys, and a large index does
/// not fit in the CPU caches. After sorting, consecutive insertions go to the same nodes.
struct RestoreBatch {
  private struct Item {
    let start: Int
    let count: Int
    let mark: Mark
    let recordBytes: UInt32
    let created: Int64
    let version: Int64
  }

  private static let itemsMax = 1 << 17
  private static let keyBytesMax = 64 << 20

  private var keys: Bytes = []
  private var items: [Item] = []

  var count: Int { items.count }
  var isFull: Bool { items.count >= Self.itemsMax || keys.count >= Self.keyBytesMax }

  mutating func add(_ key: UnsafeRawBufferPointer, _ change: KeyEntry) {
    items.append(
      Item(
        start: keys.count, count: key.count, mark: change.latest, recordBytes: change.recordBytes,
        created: change.created, version: change.version))
    keys.append(contentsOf: key)
  }

  /// Moves everything into the index. Changes of one key stay in order.
  mutating func flush(into index: inout KeyIndex) {
    var leaf: Int32 = 0
    keys.withUnsafeBytes { keys in
      func key(_ item: Item) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: keys[item.start..<(item.start + item.count)])
      }
      items.sort { left, right in
        let order = key(left).compare(key(right))
        return order != 0 ? order < 0 : left.mark.revision < right.mark.revision
      }
      for item in items {
        let change = KeyEntry(
          latest: item.mark, recordBytes: item.recordBytes, created: item.created,
          version: item.version)
        index.restore(key(item), change, near: &leaf)
      }
    }
    items.removeAll(keepingCapacity: true)
    keys.removeAll(keepingCapacity: true)
  }
}
