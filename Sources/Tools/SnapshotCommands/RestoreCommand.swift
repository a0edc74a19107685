// snapshot restore

public import ApusCommandKit
import ApusConfiguration
import ApusObservability

public enum RestoreCommand {
  public static let spec = CommandSpec(
    "restore", "<filename> --data-dir {output dir} [options]",
    "Restores an etcd member snapshot to an etcd directory", flags: flags, action: run)

  private static let flags = [
    FlagSpec("data-dir", .string, "", "Path to the output data directory"),
    FlagSpec(
      "wal-dir", .string, "", "Path to the WAL directory (use --data-dir if none given)"),
    FlagSpec(
      "initial-cluster", .string, "default=http://localhost:2380",
      "Initial cluster configuration for restore bootstrap"),
    FlagSpec(
      "initial-cluster-token", .string, "etcd-cluster",
      "Initial cluster token for the etcd cluster during restore bootstrap"),
    FlagSpec(
      "initial-advertise-peer-urls", .string, "http://localhost:2380",
      "List of this member's peer URLs to advertise to the rest of the cluster"),
    FlagSpec("name", .string, "default", "Human-readable name for this member"),
    FlagSpec.toggle(
      "skip-hash-check",
      "Ignore snapshot integrity hash value (required if copied from data directory)"),
    FlagSpec(
      "initial-memory-map-size", .int64, "10737418240",
      "Accepted for compatibility with etcd; the database sizes its memory map automatically"),
    FlagSpec(
      "bump-revision", .int64, "0", "How much to increase the latest revision after restore"),
    FlagSpec.toggle(
      "mark-compacted",
      "Mark the latest revision after restore as the point of scheduled compaction (required if "
        + "--bump-revision > 0, disallowed otherwise)"),
  ]

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw .badArguments("snapshot restore requires exactly one argument")
    }
    let bump = call.flags.int64("bump-revision")
    guard (bump != 0) == call.flags.bool("mark-compacted") else {
      throw .badArguments("--mark-compacted required if --revision-bump > 0")
    }
    guard (0...1 << 62).contains(bump) else {
      throw .badArguments("--bump-revision must be between 0 and \(1 << 62)")
    }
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
    let restore = SnapshotRestore(
      snapshot: call.positionals[0],
      directory: MemberDirectory(
        data.isEmpty ? name + ".etcd" : data, walDirectory: call.flags.string("wal-dir")),
      identities: identities, checksHash: !call.flags.bool("skip-hash-check"),
      revisionBump: bump, log: ConsoleLog(console: call.console))
    try restore.run()
  }
}
