import ApusBase

// The store keeps long values where the log has written them: see ``EntryPlaces``.
extension WriteAheadLog {
  /// - Parameter offset: of its data in what is pending.
  func notePlace(of entry: Entry, at offset: Int) {
    pendingPlaces.append(
      .init(
        index: entry.index, term: entry.term, segment: tail.path,
        offset: position - written + offset))
    pendingLongBytes += entry.data.count
  }

  /// What was pending is as durable as it will be.
  func sharePlaces() {
    unsharedWrites += 1
    guard !pendingPlaces.isEmpty else { return }
    if sharesPending, let places {
      if places.add(pendingPlaces) {
        isTailShared = true
        unsharedWrites = 0
      } else {
        isTailExcluded = true
      }
    }
    pendingPlaces.removeAll(keepingCapacity: true)
    pendingLongBytes = 0
  }

  /// Whether to start the next segment early: for large values, if the store will not link this
  /// one; for small writes, which are 10 % faster with O_DIRECT, if the store has linked it.
  var wantsNewSegment: Bool {
    (isTailExcluded || (isTailShared && unsharedWrites >= options.unsharedWritesMax))
      && isNextSegmentReady
  }

  var sharesPending: Bool { pendingLongBytes >= options.sharedBytesMin }
}
