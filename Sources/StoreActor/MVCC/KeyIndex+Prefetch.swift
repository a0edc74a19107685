import ApusBase

// A search has about six cache misses, each of which depends on the previous one. Searching for
// several keys together, level by level, lets their misses overlap.

extension KeyIndex {
  /// Prefetches the memory that searches for these keys will access.
  ///
  /// - Returns: approximate results. Most keys yield their own entry, others a neighbour's or none.
  func prefetch(_ keys: [ShortKey]) -> [KeyEntry] {
    var places = keys.map { _ in (node: Int(root), slot: 0) }
    for level in 0..<height {
      if level > 0 {
        for (node, _) in places {
          branches[node].separators.prefetch()
          branches[node].children.prefetch(0..<Self.branchChildrenMax)
        }
      }
      for position in keys.indices {
        let node = places[position].node
        let slot = keys[position].withBytes { childSlot(of: node, for: $0) }
        places[position].node = Int(branches[node].children[slot])
        if level == height - 1 {
          leaves.prefetch(places[position].node..<places[position].node + 1)
        }
      }
    }
    for (node, _) in places { leaves[node].keys.prefetch() }
    for position in keys.indices {
      let node = places[position].node
      let slot = keys[position].withBytes { leaves[node].keys.approach($0) }
      leaves[node].entries.prefetch(slot..<slot + 1)
      places[position].slot = slot
    }
    var entries: [KeyEntry] = []
    entries.reserveCapacity(keys.count)
    for (node, slot) in places where slot < leaves[node].entries.count {
      entries.append(leaves[node].entries[slot])
    }
    return entries
  }

  /// Prefetches the memory that the next change of these entries will access.
  func prefetchHistories(of entries: [KeyEntry]) {
    let slots = entries.lazy.map { Int($0.history) }.filter { $0 >= 0 }
    for slot in slots { histories.prefetch(slot..<slot + 1) }
    for slot in slots { histories[slot].prefetch(0..<4) }
  }
}

extension KeyValueMachine {
  /// A hint: the current values of these keys will be read in a moment.
  func prefetchValues(of keys: [ShortKey]) {
    store.prefetch(index.prefetch(keys).map(\.latest.revision))
  }

  /// A hint: these keys will be changed in a moment.
  func prefetchChanges(of keys: [ShortKey]) { index.prefetchHistories(of: index.prefetch(keys)) }
}
