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
    if sharesPending {
      isTailShared = true
      unsharedWrites = 0
      places?.add(pendingPlaces)
    }
    pendingPlaces.removeAll(keepingCapacity: true)
    pendingLongBytes = 0
  }

  /// Small writes are a tenth quicker past the page cache, which takes a segment that is not shared.
  var wantsOwnSegment: Bool {
    isTailShared && unsharedWrites >= options.unsharedWritesMax && isNextSegmentReady
  }

  var sharesPending: Bool { pendingLongBytes >= options.sharedBytesMin }
}
