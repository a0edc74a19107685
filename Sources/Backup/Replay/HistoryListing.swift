/// The names of one history's files. A week of backup may have a million, so paths are not kept.
struct HistoryListing {
  /// With the size of each file.
  private(set) var snapshots: [SnapshotName: Int64] = [:]
  private(set) var segments: [SegmentName] = []
  /// The size of all files that were added.
  private(set) var byteCount: Int64 = 0

  /// Nil if there is no file.
  var catalog: Catalog.History? {
    Catalog(segments.map(ArchiveName.segment) + snapshots.keys.map(ArchiveName.snapshot)).histories
      .first
  }

  /// Ignores foreign files.
  mutating func add(_ objects: [StoredObject]) {
    for object in objects {
      switch ArchiveName(path: object.name) {
      case .snapshot(let name): snapshots[name] = object.byteCount
      case .segment(let name): segments.append(name)
      case nil: continue
      }
      byteCount += object.byteCount
    }
  }

  mutating func remove(_ name: ArchiveName) {
    switch name {
    case .snapshot(let name): snapshots[name] = nil
    case .segment(let name): segments.removeAll { $0 == name }
    }
  }
}
