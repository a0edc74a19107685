import ApusScheduling

/// Reads that wait for their client's turn. Those that arrived together stay in their batch's memory.
typealias ReadLines = FairQueue<ClientIdentity, ArraySlice<StoreRead>>

extension ReadLines {
  /// Takes time in proportion to all waiting reads.
  mutating func remove(_ ids: Set<UInt64>) {
    update { reads in
      guard reads.contains(where: { ids.contains($0.id) }) else { return reads }
      let kept = reads.filter { !ids.contains($0.id) }
      return kept.isEmpty ? nil : kept[...]
    }
  }
}
