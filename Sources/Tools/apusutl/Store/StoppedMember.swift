import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusDataDirectory
import ApusSnapshotCommands
import ApusStorage
import StoreActor

/// Reads the data directory of a stopped member without changing it.
struct StoppedMember {
  let layout: MemberDirectory
  let timeout: Duration

  func examine() throws(CommandFailure) -> DataDirectory {
    try CommandFailure.translating {
      try DataDirectory(layout) { try StoreLocation.open($0, timeout: timeout, isCopy: true) }
    }
  }

  /// Calls `body` with the store that a start would continue from.
  ///
  /// - Parameter scratch: a directory that may be created, and is removed afterwards.
  func withStore(
    scratch: String, _ body: (DataDirectory, Backend) throws -> Void
  ) throws(CommandFailure) {
    let chosen = try ChosenStore.of(layout, timeout: timeout)
    defer { withExtendedLifetime(chosen) {} }
    let directory = try examine()
    defer { try? Directory.removeAll(scratch) }
    try CommandFailure.translating {
      try body(directory, try directory.currentStore(scratch: scratch))
    }
  }
}
