import ApusBackup
import ApusBase
import ApusCommandKit
import ApusSnapshotCommands
import ApusStorage
import RaftActor
import StoreActor

enum BackupRestoreCommand {
  static let spec = CommandSpec(
    "restore", "<url> (--data-dir {output dir} | --output {file}) [options]",
    "Creates a member's data directory, or a snapshot, as of a time or revision",
    details:
      "Without --to-time, --to-revision or --to-index, it restores the newest archived state.\n"
      + "It raises the revision beyond all that the backup holds, and marks the history as\n"
      + "compacted, so that clients read their keys again instead of missing writes.\n"
      + "With --data-dir, it takes the flags of \"snapshot restore\". The backup is not changed.",
    flags: flags + memberFlags + RestorePoint.flags + BackupSource.replayFlags, action: run)

  private static let flags = [
    FlagSpec("output", .string, "", short: "o", "snapshot file to create"),
    FlagSpec("to-index", .int64, "0", "Raft entry to go back to, as printed for the first member"),
    FlagSpec.toggle("skip-hash-check", "do not compare the result with the cluster's hash"),
    FlagSpec(
      "bump-revision", .int64, "0",
      "add this to the revision; 0 keeps it and the history (default: a billion or more)"),
    FlagSpec.toggle("mark-compacted", "implied whenever the revision is raised"),
  ]
  private static let memberFlags =
    RestoreCommand.flags.filter { flag in !flags.contains { $0.name == flag.name } } + [
      FlagSpec.toggle("for-etcd", "create a directory on which etcd can start too; slower")
    ]

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let (url, isJSON) = (try call.backupURL(), try call.wantsJSON())
    let (point, givenBump) = (try point(call), try givenBump(call))
    let member = try member(call)
    var output: SnapshotOutput?
    if member == nil { output = try SnapshotOutput(path: call.flags.string("output")) }
    let source = try BackupSource(url: url, call)
    defer { withExtendedLifetime(source) {} }
    let history = try source.history(for: point)
    let ends = givenBump == nil ? try lastRevisions(in: source) : [:]
    var (position, bump) = (history.end, Int64(0))
    func replay(in directory: String) throws(CommandFailure) -> (RestoredStore, SnapshotOverrides) {
      let store = try source.replay(history, in: directory) {
        try $0.restore(to: point, checksHash: !call.flags.bool("skip-hash-check"))
      }
      position = store.position
      bump =
        if let givenBump { givenBump } else {
          try defaultBump(from: position.revision, beyond: ends, for: member)
        }
      guard bump > 0 else { return (store, SnapshotOverrides()) }
      return (store, try .raising(position.revision, by: bump, console: call.console))
    }
    source.progress.logsStages = member != nil
    try member?.run(forEtcd: call.flags.bool("for-etcd"), replay: replay)
    if let output {
      let (store, changes) = try replay(in: Path.directory(of: output.path))
      defer { withExtendedLifetime(store) {} }
      try output.write(
        OfflineSnapshot(backend: store.backend, console: call.console, changes: changes))
    }
    let name = history.id.fullName
    guard !isJSON else {
      return call.console.print(
        position.json.appending(["history": .string(name), "bumpRevision": .int(bump)]).goText)
    }
    call.console.print(
      "Restored \(position.text) of history \(name) to \(member?.path ?? call.flags.string("output"))"
    )
    if bump > 0 { call.console.print("Raised the revision to \(position.revision + bump)") }
    if member != nil {
      call.console.print(
        "Other members reach the same point with: --history \(name) --to-index \(position.index) "
          + "--bump-revision \(bump)")
    }
  }

  /// Nil if the command is to choose it.
  private static func givenBump(_ call: Invocation) throws(CommandFailure) -> Int64? {
    var call = call
    if !call.flags.isSet("mark-compacted") {
      let isRaised = !call.flags.isSet("bump-revision") || call.flags.int64("bump-revision") != 0
      try CommandFailure.translating { try call.flags.set("mark-compacted", "\(isRaised)") }
    }
    if !call.flags.isSet("bump-revision"), call.flags.bool("mark-compacted") { return nil }
    return try call.revisionBump()
  }

  /// Other histories count, because clients may have followed the cluster of an earlier restore.
  private static func lastRevisions(in source: BackupSource) throws(CommandFailure) -> [ClusterID:
    Int64]
  {
    do {
      let histories = try source.listing { try $0.histories(named: "", for: .end) }
      return Dictionary(histories.map { ($0.id.cluster, $0.end.revision) }, uniquingKeysWith: max)
    } catch {
      throw error.adding("To restore without listing all histories, give --bump-revision")
    }
  }

  /// Leads at least half a billion beyond all `ends`. It is rounded to billions, so that all members
  /// get the same number even if the backup still grows.
  private static func defaultBump(
    from restored: Int64, beyond ends: [ClusterID: Int64], for member: SnapshotRestore?
  ) throws(CommandFailure) -> Int64 {
    let step = RevisionBump.usualAmount
    func distance(to end: Int64?) -> Int64 {
      (min(max(end ?? 0, restored) - restored, 1 << 62) + step / 2) / step * step
    }
    let bump = distance(to: ends.values.max()) + step
    // Members that were restored before this one may be running, and have begun a history.
    if let member, member.hasPeers, case let theirs = distance(to: ends[member.clusterID]),
      theirs > 0
    {
      throw .badArguments(
        "the backup already has a restored history of this cluster. To join its members, give "
          + "--bump-revision \(theirs). To restore all members again, give --bump-revision \(bump)")
    }
    return bump
  }

  private static func point(_ call: Invocation) throws(CommandFailure) -> RestorePoint {
    let point = try RestorePoint(call)
    guard call.flags.isSet("to-index") else { return point ?? .end }
    guard point == nil else {
      throw .badArguments("give only one of --to-index, --to-revision and --to-time")
    }
    let index = call.flags.int64("to-index")
    guard index > 0 else { throw .badArguments("--to-index must be at least 1") }
    return .index(LogIndex(index))
  }

  /// Nil if the result is a snapshot file.
  private static func member(_ call: Invocation) throws(CommandFailure) -> SnapshotRestore? {
    guard call.flags.isSet("output") else {
      guard !call.flags.string("data-dir").isEmpty else {
        throw .badArguments(
          "give --data-dir for a member's data directory, or --output for a snapshot file")
      }
      return try SnapshotRestore(call, revisionBump: 0)
    }
    guard let flag = memberFlags.first(where: { call.flags.isSet($0.name) }) else { return nil }
    throw .badArguments("--\(flag.name) is for a data directory, and cannot be given with --output")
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
    try CommandFailure.translating { try DurableDirectory.rename(complete, to: path) }
  }

  /// An existing file may be the only copy of another state.
  private func requireAbsence() throws(CommandFailure) {
    guard try CommandFailure.translating({ try FileSystem.exists(path) }) else { return }
    throw CommandFailure(CommandFailure.Code.error, "\(path) exists. Give --output a new name")
  }
}
