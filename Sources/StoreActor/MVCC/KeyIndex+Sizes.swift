import ApusBase
import ApusStorage

/// The sizes of records, which the index knows without reading any.
extension KeyIndex {
  /// The bytes of all records of a key but the newest.
  func olderBytes(of entry: KeyEntry) -> Int {
    entry.history >= 0 ? historyBytes[Int(entry.history)] : Int(~entry.history)
  }

  /// The size of the live record that the change of a key at this revision has replaced or deleted.
  func bytesReplaced(of key: Bytes, at revision: Revision) -> Int? {
    let entry = entry(at: find(key))
    let position =
      (0..<markCount(of: entry) - 1).partitionPoint { mark($0, of: entry).revision < revision } - 1
    guard position >= 0, !mark(position, of: entry).isTombstone else { return nil }
    let older = entry.history >= 0 ? histories[Int(entry.history)] : []
    guard position == 0 else { return Int(older[position - 1].successorBytes) }
    return older.reduce(olderBytes(of: entry)) { $0 - Int($1.successorBytes) }
  }

  /// Visits the keys in `bounds` in order, including deleted ones that still have history.
  ///
  /// - Parameter visits: stops at the end of the node in which this many have been visited.
  func scanEntries(
    _ bounds: KeyBounds, visits: Int, _ body: (UnsafeRawBufferPointer, KeyEntry) -> Void
  ) -> ScanEnd {
    guard !bounds.isEmpty else { return .done }
    let first = find(bounds.start)
    var (node, start, visited) = (leaves[Int(first.leaf)], first.slot, 0)
    while true {
      let (end, isLast) = endSlot(of: node, bounds.end)
      node.keys.withKeys { [entries = node.entries] keys in
        for slot in start..<max(start, end) { body(keys[slot], entries[slot]) }
      }
      guard !isLast, node.next >= 0 else { return .done }
      visited += end - start
      (node, start) = (leaves[Int(node.next)], 0)
      if visited >= visits { return .paused(next: node.keys[0]) }
    }
  }
}

extension KeyValueMachine {
  /// The length of a key's current value; nil if the key does not exist.
  func valueBytes(of key: Bytes) -> Int? {
    let location = index.find(key)
    guard let state = index.state(at: location) else { return nil }
    let withoutValue = StoredKeyValue.encode(
      key: key, createRevision: state.created, modRevision: state.revision.main,
      version: state.version, lease: state.isLeased ? lease(at: state.revision) : 0)
    // The value's field is a tag, a length of one to five bytes, and the value.
    let rest = Int(index.entry(at: location).recordBytes) - withoutValue.count - 1
    let length = (1...5).first { ProtobufWriter.varintCount(UInt64(clamping: rest - $0)) == $0 }
    return max(0, rest - (length ?? 0))
  }
}
