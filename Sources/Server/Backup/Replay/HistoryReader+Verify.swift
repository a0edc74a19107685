import ApusBase
import ApusStorage
import StoreActor

/// The result of reading and replaying every file of a history.
public struct Verification {
  public var fileCount: Int
  public var entryCount: UInt64 = 0
  /// Hashes that the cluster recorded, and those of later snapshots, which the replay has matched.
  public var hashCount = 0
  /// Damaged and missing files, and results that differ from the cluster's.
  public var problems: [String] = []
}

extension HistoryReader {
  /// Replays every range from its first snapshot, and reads the files that this does not need.
  public func verify() throws -> Verification {
    var result = Verification(fileCount: files.snapshotCount + files.segmentCount)
    var unread = UnreadFiles(files.listing)
    var hasReplayed = false
    while let snapshot = unread.firstSnapshot(of: files) {
      unread.snapshots.remove(snapshot)
      guard let store = try load(snapshot, checksEveryCompaction: true) else {
        // If all listed snapshots expire before they are read, their successors are verified.
        if !hasReplayed { unread = UnreadFiles(files.listing) }
        continue
      }
      hasReplayed = true
      do {
        try verifyRange(from: store, unread: &unread)
      } catch let error as ReplayMismatch {
        // The next snapshot that is still unread begins a new replay.
        result.problems.append(error.description)
      }
      result.entryCount += store.position.index - snapshot.position.index
      result.hashCount += store.replay.comparedHashes
    }
    let reasons = files.discarded.map(\.reason)
    // A listing that raced with retention or a merge shows gaps that do not exist.
    if !faultyGaps.isEmpty { try files.relist(in: target) }
    result.problems += reasons + faultyGaps.map(\.cause).filter { !reasons.contains($0) }
    if files.ranges.isEmpty {
      result.problems.append("the history has no usable full snapshot")
    } else {
      result.problems += try problems(of: files.listing.segments.filter(unread.segments.contains))
    }
    return result
  }

  /// A gap that the cluster could not avoid is no fault of the files, once a snapshot has ended it.
  private var faultyGaps: [HistoryFiles.Gap] {
    files.ranges.compactMap(files.gap(after:)).filter { $0.isLoss || $0.before == nil }
  }

  private func verifyRange(from store: RestoredStore, unread: inout UnreadFiles) throws {
    while let next = unread.firstSnapshot(of: files) {
      _ = try advance(
        store, to: .index(next.position.index), didReplay: { unread.segments.remove($0) })
      guard store.position.index == next.position.index else { break }
      try store.replay.compareHash()
      if let hash = try hash(of: next) { try store.replay.compare(hash, source: next.path) }
      unread.snapshots.remove(next)
    }
    _ = try advance(store, to: .end, didReplay: { unread.segments.remove($0) })
    try store.replay.compareHash()
  }

  /// Checks files that no replay has needed, such as overlaps, or has been able to reach.
  private func problems(of segments: [SegmentName]) throws -> [String] {
    observer.begin("reading the other files", total: segments.count)
    var downloads = SegmentDownloads(from: target)
    return try segments.indices.compactMap { index in
      defer { observer.advance(1) }
      do {
        _ = try downloads.first(of: segments[index...])
        return nil
      } catch let error as TargetError where error.kind == .missing {
        // It has expired or was merged, and no replay needs it.
        return nil
      } catch let error where error.concernsOneFile {
        return "\(error)"
      }
    }
  }

  /// Nil if the snapshot is unusable.
  private func hash(of name: SnapshotName) throws -> KeyValueHash? {
    try withUnpacked(name) { path, progress in
      let contents = try SnapshotFile.inspect(path, checksHash: false, progress: progress)
      let hash = try StoreLoader.keyValues(bolt: path, failed: failed).hashKV(0)
      try name.check(index: contents.consistentIndex, revision: hash.revision)
      return hash
    }
  }
}

private struct UnreadFiles {
  var snapshots: Set<SnapshotName>
  var segments: Set<SegmentName>

  init(_ listing: HistoryListing) {
    snapshots = Set(listing.snapshots.keys)
    segments = Set(listing.segments)
  }

  func firstSnapshot(of files: HistoryFiles) -> SnapshotName? {
    files.ranges.flatMap(\.snapshots).first(where: snapshots.contains)
  }
}
