import ApusBase
import Synchronization
import Testing

@testable import ApusBackup

/// Lists folders whose files are gone, as a past state of a versioned bucket does.
private final class ExpiredFolders: BackupTarget {
  let description = "expired"
  let visitedFolders = Mutex(0)
  private let folders: [String]
  private let files: [String]

  init(folders: [String], files: [String]) { (self.folders, self.files) = (folders, files) }

  func list(prefix: String, recursive: Bool) -> TargetListing {
    guard recursive else { return TargetListing(folders: folders) }
    visitedFolders.withLock { $0 += folders.count { $0.hasPrefix(prefix) } }
    return TargetListing(
      objects: files.filter { $0.hasPrefix(prefix) }.map { StoredObject(name: $0, byteCount: 1) })
  }

  func open(_ name: String) throws(TargetError) -> any ObjectReader { throw .init(.refused, name) }
  func create(_ name: String) throws(TargetError) -> any ObjectWriter {
    throw .init(.refused, name)
  }
  func delete(_ name: String) throws(TargetError) { throw .init(.refused, name) }
  func cancel() {}
}

@Suite struct PastListingTests {
  @Test func aRestoreToATimeStopsAtWhatRetentionHasRemoved() throws {
    let history = HistoryID(cluster: 1, number: 1, nonce: 0)
    let segments = (1...1000).map { (index: LogIndex) in
      SegmentName(
        folder: LogFolder(history: history, first: index, since: 1), first: index,
        last: LogPosition(index: index, revision: 1, time: 1, mark: .unknown), writer: 1)
    }
    // Neither a gap after the snapshot nor the files just before it may end the listing.
    let kept = segments[860..<910] + segments[970...]
    let snapshot = SnapshotName(history: history, position: segments[900].last, writer: 1)
    let target = ExpiredFolders(
      folders: segments.map { $0.folder.path + "/" }, files: kept.map(\.path) + [snapshot.path])
    #expect(try HistoryListing(history, in: target, for: .time(1)).segments.count == kept.count)
    #expect(target.visitedFolders.withLock { $0 } < 200)
  }
}
