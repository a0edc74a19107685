// snapshot restore

public import ApusCommandKit
import ApusConfiguration
import ApusObservability

public enum RestoreCommand {
  public static let spec = CommandSpec(
    "restore", "<filename> --data-dir {output dir} [options]",
    "Creates the data directory of a new cluster's member from a snapshot",
    examples: ["snapshot restore backup.db --data-dir restored"], flags: flags + [LossPolicy.flag],
    action: run)

  public static let flags = [
    FlagSpec("data-dir", .string, "", "data directory to create"),
    FlagSpec(
      "wal-dir", .string, "", "WAL directory to create (default: inside --data-dir)"),
    FlagSpec(
      "initial-cluster", .string, "default=http://localhost:2380",
      "all members of the new cluster, as NAME=PEER-URL,..."),
    FlagSpec(
      "initial-cluster-token", .string, "etcd-cluster",
      "text that makes the new cluster's IDs differ from the old one's"),
    FlagSpec(
      "initial-advertise-peer-urls", .string, "http://localhost:2380",
      "URLs at which the other members will reach this one"),
    FlagSpec("name", .string, "default", "this member's name in --initial-cluster"),
    FlagSpec.toggle(
      "skip-hash-check",
      "do not verify the file's checksum, which a copy of etcd's database lacks"),
    FlagSpec(
      "initial-memory-map-size", .size, "10737418240",
      "Accepted for compatibility with etcd; the database sizes its memory map automatically"),
    FlagSpec(
      "bump-revision", .int64, "0",
      "add this to the revision, so that clients do not see it go backwards"),
    FlagSpec.toggle(
      "mark-compacted",
      "make clients that watch older revisions start over; always goes with --bump-revision"),
  ]

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw .badArguments("snapshot restore requires exactly one argument")
    }
    // etcd's tools restore any file that opens, and installers rely on that.
    try SnapshotRestore(call, revisionBump: call.revisionBump()).run(
      snapshot: call.positionals[0], checksHash: !call.flags.bool("skip-hash-check"),
      LossPolicy(call, isAccepted: call.isCalledAsEtcdTool))
  }
}

extension SnapshotRestore {
  /// Reads the member's ``RestoreCommand/flags``, and checks that the directory can be created.
  public init(_ call: Invocation, revisionBump bump: Int64) throws(CommandFailure) {
    let name = call.flags.string("name")
    let identities: InitialIdentities
    do throws(ConfigurationError) {
      identities = try InitialIdentities(
        name: name, initialCluster: call.flags.string("initial-cluster"),
        initialClusterToken: call.flags.string("initial-cluster-token"),
        initialAdvertisePeerURLs: call.flags.string("initial-advertise-peer-urls"),
        log: EtcdLogger(sink: .standardError()))
    } catch {
      throw CommandFailure(CommandFailure.Code.error, error.description)
    }
    let data = call.flags.string("data-dir")
    self.init(
      directory: MemberDirectory(
        data.isEmpty ? name + ".etcd" : data, walDirectory: call.flags.string("wal-dir")),
      identities: identities, revisionBump: bump, console: call.console)
    try DirectoryBuilder(directory).checkPlace()
  }
}

extension Invocation {
  /// Reads `--bump-revision` and `--mark-compacted`.
  public func revisionBump() throws(CommandFailure) -> Int64 {
    let bump = flags.int64("bump-revision")
    guard (bump != 0) == flags.bool("mark-compacted") else {
      throw .badArguments("--mark-compacted required if --revision-bump > 0")
    }
    guard (0...1 << 62).contains(bump) else {
      throw .badArguments("--bump-revision must be between 0 and \(1 << 62)")
    }
    return bump
  }
}
