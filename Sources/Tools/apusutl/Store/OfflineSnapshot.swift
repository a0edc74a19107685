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
    defer { try? FileSystem.remove(part) }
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

  /// Adds the entries that only the member's WAL holds.
  ///
  /// - Parameter problem: what is already known to be wrong with the directory.
  mutating func replay(_ walDirectory: String, problem: String? = nil, _ losses: LossPolicy) throws
  {
    let rest = UnappliedEntries(walDirectory: walDirectory, after: backend)
    let last = rest.entries.last?.index ?? backend.progress.consistentIndex
    if let problem = rest.problem ?? problem {
      try losses.admit(
        "the snapshot ends at entry \(last) and may lack later writes: \(problem)",
        remedy: "If the member has a --wal-dir, pass it. Otherwise prefer another member")
    }
    if let warning = rest.warning { console.printError(warning) }
    changes = try StoreLoader.replay(rest.entries, on: backend) { [console] in
      console.exit(with: $0)
    }
  }
}
