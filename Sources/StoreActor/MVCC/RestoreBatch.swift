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

  private typealias Sortable = (digit: UInt64, position: Int)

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
    // A digit is loaded as a whole word, also at the end of the last key.
    keys.append(contentsOf: repeatElement(0, count: 8))
    keys.withUnsafeBytes { keys in
      func key(_ item: Item) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: keys[item.start..<(item.start + item.count)])
      }
      // In a loop of its own, the cache misses of the copies overlap.
      let sorted = Self.order(of: items, in: keys).map { items[$0.position] }
      for (slot, item) in sorted.enumerated() {
        let ahead = key(sorted[min(slot + 4, sorted.count - 1)])
        prefetchMemory(at: ahead.baseAddress, byteCount: min(ahead.count, 128))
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
  private static func order(of items: [Item], in keys: UnsafeRawBufferPointer) -> [Sortable] {
    var order = items.indices.map { (digit: UInt64(0), position: $0) }
    var unsorted = [(slots: items.indices, depth: 0)]
    order.withUnsafeMutableBufferPointer { order in
      while let (slots, depth) = unsorted.popLast() {
        for slot in slots {
          order[slot].digit = digit(of: items[order[slot].position], in: keys, at: depth)
        }
        sortByDigit(UnsafeMutableBufferPointer(rebasing: order[slots]))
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

  /// A radix sort, because the processor cannot predict comparisons of random keys.
  private static func sortByDigit(_ part: UnsafeMutableBufferPointer<Sortable>) {
    var part = part
    guard part.count >= 128 else { return part.sort { $0.digit < $1.digit } }
    let first = part[0].digit
    let differing = part.reduce(UInt64(0)) { $0 | ($1.digit ^ first) }
    for shift in stride(from: UInt64(0), to: 64, by: 8) where differing >> shift & 0xff != 0 {
      func byte(_ item: Sortable) -> Int { Int(item.digit &>> shift & 0xff) }
      var starts = [Int](repeating: 0, count: 257)
      for item in part { starts[byte(item) + 1] += 1 }
      for value in 1..<256 { starts[value] += starts[value - 1] }
      for item in Array(part) {
        part[starts[byte(item)]] = item
        starts[byte(item)] += 1
      }
    }
  }

  /// Seven bytes of the key, and then how many of them it has, or 8 if more follow.
  private static func digit(of item: Item, in keys: UnsafeRawBufferPointer, at depth: Int) -> UInt64
  {
    let count = UInt64(min(item.count - depth, 8))
    let word = keys.loadUnaligned(fromByteOffset: item.start + depth, as: UInt64.self).bigEndian
    let unused = UInt64.max &>> (8 * min(count, 7))
    return word & ~unused | count
  }
}
