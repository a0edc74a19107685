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
      for (_, position) in Self.order(count: items.count, key: { key(items[$0]) }) {
        let item = items[position]
        let change = KeyEntry(
          latest: item.mark, recordBytes: item.recordBytes, created: item.created,
          version: item.version)
        index.restore(key(item), change, near: &leaf)
      }
    }
    items.removeAll(keepingCapacity: true)
    keys.removeAll(keepingCapacity: true)
  }

  /// A stable sort that compares seven bytes at a time as integers, and reads further only among
  /// equal ones. Whole keys would cost a cache miss and a call of `memcmp` for each comparison.
  private static func order(count: Int, key: (Int) -> UnsafeRawBufferPointer)
    -> [(digit: UInt64, position: Int)]
  {
    var order = (0..<count).map { (digit: UInt64(0), position: $0) }
    var unsorted = [(slots: 0..<count, depth: 0)]
    order.withUnsafeMutableBufferPointer { order in
      while let (slots, depth) = unsorted.popLast() {
        for slot in slots { order[slot].digit = digit(of: key(order[slot].position), at: depth) }
        var part = UnsafeMutableBufferPointer(rebasing: order[slots])
        part.sort { $0.digit < $1.digit }
        var start = slots.lowerBound
        while start < slots.upperBound {
          let first = order[start].digit
          let end = order[start..<slots.upperBound].prefix { $0.digit == first }.endIndex
          if end - start > 1, first & 0xff == 8 { unsorted.append((start..<end, depth + 7)) }
          start = end
        }
      }
    }
    return order
  }

  /// Seven bytes of the key, and then how many of them it has, or 8 if more follow.
  private static func digit(of key: UnsafeRawBufferPointer, at depth: Int) -> UInt64 {
    guard key.count - depth < 8 else {
      return key.loadUnaligned(fromByteOffset: depth, as: UInt64.self).bigEndian & ~0xff | 8
    }
    return key[depth...].enumerated().reduce(UInt64(key.count - depth)) {
      $0 | UInt64($1.element) << (56 - 8 * $1.offset)
    }
  }
}
