import ApusBase
import ApusCommandKit
import ApusDataDirectory
import ApusSnapshotCommands
import ApusStorage
import Glibc
import RaftActor
import StoreActor

/// A snapshot of a store that no member runs on.
struct OfflineSnapshot {
  let backend: Backend
  let console: Console
  /// What the file has besides the store.
  var changes = SnapshotOverrides()

  /// Writes a file like one that a client saves. It appears under `path` only when it is complete.
  func save(to path: String) throws(CommandFailure) {
    let part = path + ".part"
    defer { unlink(part) }
    try CommandFailure.translating {
      var overrides = changes
      overrides.setPortableVersion()
      let progress = GrowingFile("saving", path: part, total: backend.sizeInUseBytes)
      defer { progress.stop() }
      _ = try SnapshotFile.export(from: try backend.makeReadView(), to: part, overrides: overrides)
      try SnapshotFile.appendHash(to: part)
      try DurableDirectory.rename(part, to: path, replacing: true)
    }
  }

  /// Adds the committed entries that only the member's WAL holds.
  ///
  /// - Parameters:
  ///   - knownCommit: an entry that is committed, whatever the WAL says.
  ///   - problem: what is already known to be wrong with the directory.
  mutating func replay(
    _ walDirectory: String, knownCommit: LogIndex = 0, problem: String? = nil, _ losses: LossPolicy
  ) throws {
    let committed = CommittedEntries(
      walDirectory: walDirectory, after: backend, knownCommit: knownCommit)
    let last = committed.entries.last?.index ?? backend.progress.consistentIndex
    if let problem = committed.problem ?? problem {
      try losses.admit(
        "the snapshot ends at entry \(last) and may lack later writes: \(problem)",
        remedy: "If the member has a --wal-dir, pass it. Otherwise prefer another member")
    } else if committed.uncommittedCount > 0 {
      console.printError(
        "Warning: the snapshot ends at entry \(last). The \(committed.uncommittedCount) later entries "
          + "of the WAL are not known to be committed; another member may have a newer state")
    }
    changes = try StoreLoader.replay(committed.entries, on: backend) { [console] in
      console.exit(with: $0)
    }
  }
}
