import ApusScheduling

/// Per-client queues of reads. Reads that arrived together are kept as a slice of their batch.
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
