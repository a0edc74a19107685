import ApusBase

// A search has about six cache misses, each of which depends on the previous one. Searching for
// several keys together, level by level, lets their misses overlap.

extension KeyIndex {
  /// Prefetches the memory that searches for these keys will access.
  ///
  /// - Returns: approximate results. Most keys yield their own position, and others a neighbour's.
  func prefetch(_ keys: [ShortKey]) -> [Hint] {
    var places = [Hint](repeating: Hint(node: Int(root)), count: keys.count)
    for level in 0..<height {
      if level > 0 {
        for place in places {
          branches[place.node].separators.prefetch()
          branches[place.node].children.prefetch(0..<Self.branchChildrenMax)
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
    for place in places { leaves[place.node].keys.prefetch() }
    for position in keys.indices {
      let node = places[position].node
      let slot = keys[position].withBytes { leaves[node].keys.approach($0) }
      leaves[node].entries.prefetch(slot..<slot + 1)
      places[position].slot = slot
    }
    return places
  }

  /// The entries at the results of ``prefetch(_:)``, where there are any.
  func entries(at places: [Hint]) -> [KeyEntry] {
    var entries: [KeyEntry] = []
    entries.reserveCapacity(places.count)
    for place in places where place.slot < leaves[place.node].entries.count {
      entries.append(leaves[place.node].entries[place.slot])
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
    store.prefetch(index.entries(at: index.prefetch(keys)).map(\.latest.revision))
  }

  /// A hint: these keys will be changed in a moment.
  ///
  /// - Returns: a value of ``nextKey`` for each.
  func prefetchChanges(of keys: [ShortKey]) -> [KeyIndex.Hint] {
    let places = index.prefetch(keys)
    index.prefetchHistories(of: index.entries(at: places))
    return places
  }
}
