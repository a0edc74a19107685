import ApusBase

// The store references large values in the WAL instead of copying them. See ``EntryPlaces``.
extension WriteAheadLog {
  /// - Parameter offset: where the entry's data begins among the buffered frames.
  func notePlace(of entry: Entry, at offset: Int) {
    pendingPlaces.append(
      .init(
        index: entry.index, term: entry.term, segment: tail.path,
        offset: position - written + offset))
    pendingLongBytes += entry.data.count
  }

  /// Publishes the locations of large entries. Called after their write and, if there is one, its
  /// sync.
  func sharePlaces() {
    unsharedWrites += 1
    guard !pendingPlaces.isEmpty else { return }
    if sharesPending, let places, places.add(pendingPlaces) {
      isTailShared = true
      unsharedWrites = 0
    }
    pendingPlaces.removeAll(keepingCapacity: true)
    pendingLongBytes = 0
  }

  /// Whether to start the next segment early, because small writes are 10 % faster with O_DIRECT,
  /// which a linked segment cannot use.
  ///
  /// A segment that the store refuses to link is no reason. After a takeover, an extra segment would
  /// survive a rollback that copies etcd's old files over the directory, and etcd would not start.
  var wantsNewSegment: Bool {
    isTailShared && unsharedWrites >= options.unsharedWritesMax && isNextSegmentReady
  }

  var sharesPending: Bool { pendingLongBytes >= options.sharedBytesMin }
}
