import ApusBackup
import ApusBase
import ApusCommandKit
import ApusSnapshotCommands
import RaftActor

enum BackupRestoreCommand {
  static let spec = CommandSpec(
    "restore", "<url> --output {file}", "Writes a snapshot of the cluster at a time or revision",
    details: "Without --to-time or --to-revision, the snapshot holds the newest archived state.\n"
      + "Make a data directory of it with \"snapshot restore\". The backup is not changed.",
    flags: flags + RestorePoint.flags + BackupSource.replayFlags, action: run)

  private static let flags = [
    FlagSpec("output", .string, "", short: "o", "Required. Snapshot file to create").required,
    FlagSpec.toggle("skip-hash-check", "do not compare the result with the cluster's hash"),
  ]

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let (url, isJSON) = (try call.backupURL(), try call.wantsJSON())
    let point = try RestorePoint(call) ?? .end
    let output = try SnapshotOutput(path: call.flags.string("output"))
    let source = try BackupSource(url: url, call)
    let history = try source.history(for: point)
    let position = try source.replay(history, in: Path.directory(of: output.path)) { reader in
      let store = try reader.restore(to: point, checksHash: !call.flags.bool("skip-hash-check"))
      source.progress.clear()
      try output.write(
        OfflineSnapshot(backend: store.backend, walDirectory: nil, console: call.console))
      return store.position
    }
    let object = position.json.appending(["history": .string(history.id.fullName)])
    call.console.print(
      isJSON
        ? object.goText
        : "Restored \(position.text) of history \(history.id.fullName) to \(output.path)")
  }
}

/// A new file that appears only when it is complete.
private struct SnapshotOutput {
  let path: String
  private let scratch: ScratchDirectory

  /// Fails before the long replay if the file cannot be created.
  init(path: String) throws(CommandFailure) {
    guard !path.isEmpty, !path.hasSuffix("/") else {
      throw .badArguments("--output must name a file")
    }
    self.path = path
    scratch = try ScratchDirectory(in: Path.directory(of: path))
    try requireAbsence()
  }

  func write(_ snapshot: OfflineSnapshot) throws(CommandFailure) {
    let complete = Path.join(scratch.path, "snapshot.db")
    try snapshot.save(to: complete)
    try requireAbsence()
    do throws(SystemCallError) { try PosixFileSystem().move(complete, to: path) } catch {
      throw .system("rename to", path, error.errno)
    }
  }

  /// An existing file may be the only copy of another state.
  private func requireAbsence() throws(CommandFailure) {
    guard Path.exists(path) else { return }
    throw CommandFailure(CommandFailure.Code.error, "\(path) exists. Give --output a new name")
  }
}
