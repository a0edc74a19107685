import ApusBase

/// The names of one history's files. A week of backup may have a million, so paths are not kept.
struct HistoryListing {
  /// Bounds the paths that one recursive listing holds in memory.
  private static let foldersPerListing = 64

  /// With the size of each file.
  private(set) var snapshots: [SnapshotName: Int64] = [:]
  private(set) var segments: [SegmentName] = []
  /// The size of all files that were added.
  private(set) var byteCount: Int64 = 0
  private(set) var clocks = ClockEvidence()
  private(set) var listedFolders = 0
  /// Whether folders were left out.
  private(set) var isPartial = false

  /// A cluster may be writing meanwhile. Snapshots are listed first and the log from its end, so
  /// that no file is seen without the files that lead to it.
  ///
  /// - Parameter point: lists only the end of the log, and the folders that normally lead to this.
  init(_ history: HistoryID, in target: any BackupTarget, for point: RestorePoint?)
    throws(TargetError)
  {
    add(try target.list(prefix: history.snapshotFolder + "/"))
    let folders = try target.logFolders(of: history)
    guard let needed = point.flatMap(entriesNeeded) else {
      let prefixes = Self.prefixes(of: folders.map(\.path), below: history.logFolder + "/")
      let oldest = snapshots.keys.map(\.position.index).min() ?? 0
      let retained = folders[(folders.lastIndex { $0.first <= oldest } ?? 0)...].map {
        $0.path + "/"
      }
      for prefix in prefixes.reversed() {
        let objects = try target.list(prefix: prefix)
        add(objects)
        // A past state of a bucket shows every folder that retention has ever emptied. Nothing
        // before those can be restored.
        if point != nil, objects.isEmpty, retained.allSatisfy({ $0.prefix(prefix.count) > prefix })
        {
          break
        }
      }
      listedFolders = folders.count
      return
    }
    let start = folders.last { $0.first <= needed.lowerBound }?.first ?? 0
    for folder in folders.reversed()
    where segments.isEmpty || (start...needed.upperBound).contains(folder.first) {
      add(try target.list(prefix: folder.path + "/"))
      listedFolders += 1
    }
    isPartial = listedFolders < folders.count
  }

  /// Nil for a time, because any file may show that a clock was wrong.
  private func entriesNeeded(for point: RestorePoint) -> ClosedRange<LogIndex>? {
    if case .time = point { return nil }
    let positions = snapshots.keys.map(\.position)
    guard let first = positions.filter({ !point.precedes($0) }).map(\.index).max() else {
      return nil
    }
    return first...(positions.map(\.index).filter { $0 > first }.min() ?? .max)
  }

  /// Few prefixes that together cover `folders`. A merged folder is not worth a request of its own.
  private static func prefixes(of folders: [String], below prefix: String) -> [String] {
    guard folders.count > foldersPerListing else { return [prefix] }
    return Dictionary(grouping: folders) { String(($0 + "/").prefix(prefix.count + 1)) }
      .sorted { $0.key < $1.key }.flatMap { prefixes(of: $0.value, below: $0.key) }
  }

  func contains(_ name: ArchiveName) -> Bool {
    switch name {
    case .snapshot(let name): snapshots[name] != nil
    case .segment(let name): segments.contains(name)
    }
  }

  /// Nil if there is no file.
  var catalog: Catalog.History? {
    Catalog(segments.map(ArchiveName.segment) + snapshots.keys.map(ArchiveName.snapshot)).histories
      .first
  }

  /// Ignores foreign files.
  private mutating func add(_ objects: [StoredObject]) {
    for object in objects {
      switch ArchiveName(path: object.name) {
      case .snapshot(let name): snapshots[name] = object.byteCount
      case .segment(let name):
        segments.append(name)
        if let time = object.time { clocks.add(name, storedAt: time) }
      case nil:
        guard let sample = ClockSample(path: object.name), let time = object.time else { continue }
        clocks.add(sample.clock, showing: sample.time, storedAt: time)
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
