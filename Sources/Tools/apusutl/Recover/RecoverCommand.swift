// recover

import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusDataDirectory
import ApusSnapshotCommands
import ApusStorage
import RaftActor
import StoreActor

enum RecoverCommand {
  static let spec = CommandSpec(
    "recover", "<directory> --data-dir {output dir} [options]",
    "Creates a new cluster from a stopped member when the others are lost",
    examples: ["recover /var/lib/apus/n4 --data-dir /var/lib/apus/recovered"],
    details: """
      Creates a new cluster from a stopped member when the others are lost.

      The member's directory is not changed. The new cluster has another ID and a higher revision,
      and its history counts as compacted. Unless --name, --initial-cluster or
      --initial-advertise-peer-urls is given, its only member has the old one's name and peer URLs.
      """,
    flags: RestoreCommand.flags.map {
      $0.name == "bump-revision"
        ? FlagSpec($0.name, .int64, "\(RevisionBump.usualAmount)", $0.usage) : $0
    } + [
      LossPolicy.flag,
      FlagSpec("source-wal-dir", .string, "", "the stopped member's --wal-dir, if it has one"),
      .toggle("rehearsal", "do not check that the voters of the old cluster are gone"),
    ], needsWholeName: true, action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1, !call.flags.string("data-dir").isEmpty else {
      throw .badArguments("recover requires the stopped member's directory and --data-dir")
    }
    guard call.flags.int64("bump-revision") > 0 else {
      throw .badArguments("--bump-revision must be positive, or revisions would be used twice")
    }
    let source = MemberDirectory(
      call.positionals[0], walDirectory: call.flags.string("source-wal-dir"))
    let target = MemberDirectory(
      call.flags.string("data-dir"), walDirectory: call.flags.string("wal-dir"))
    try requireApart(source, target)
    try DirectoryBuilder(target).checkPlace()
    // Only a directory of etcd needs it.
    let scratch = try DirectoryBuilder.resolved(target.path) + ".store.part"
    try StoppedMember(source, timeout: call.flags.duration("timeout"))
      .withStore(scratch: scratch) { try recover(Survivor($0, $1), call) }
  }

  private static func requireApart(_ source: MemberDirectory, _ target: MemberDirectory)
    throws(CommandFailure)
  {
    for old in [source.path, source.wal] {
      let inside = try DirectoryBuilder.resolved(old) + "/"
      for new in [target.path, target.wal]
      where try (DirectoryBuilder.resolved(new) + "/").hasPrefix(inside) {
        throw .badArguments("\(new) is inside \(old), which must not change; choose another place")
      }
    }
  }

  private static func recover(_ survivor: Survivor, _ call: Invocation) throws {
    let console = call.console
    let restoring = try withDefaults(call, survivor)
    let restore = try SnapshotRestore(restoring, revisionBump: restoring.revisionBump())
    guard restore.clusterID != survivor.owner.clusterID else {
      throw CommandFailure.badArguments(
        "these flags give the old cluster's ID; omit or change --initial-cluster-token")
    }
    if !call.flags.bool("rehearsal") { try survivor.requireVotersGone() }
    for (loss, remedy) in survivor.doubts { try LossPolicy(call).admit(loss, remedy: remedy) }
    let store = try OfflineStore(backend: survivor.backend) { console.exit(with: $0) }
    for entry in survivor.entries { try store.apply(entry) }
    let revision = store.revision
    try restore.run(store: survivor.backend, changes: store.takeUncommitted(), revision: revision)
    console.print(
      "Recovered revision \(revision) (Raft entry \(survivor.lastIndex)) of cluster "
        + "\(survivor.owner.clusterID.hex).")
    console.print(survivor.recency)
    console.print(
      "The new cluster \(restore.clusterID.hex) begins at revision "
        + "\(revision + call.flags.int64("bump-revision")). Start it with --data-dir=\(restore.path)"
    )
  }

  /// The flags of the equivalent `snapshot restore`.
  private static func withDefaults(_ call: Invocation, _ survivor: Survivor) throws -> Invocation {
    var call = call
    try call.flags.set("mark-compacted", "true")
    if !call.flags.isSet("initial-cluster-token") {
      // Members that are recovered from equal copies get one cluster ID, and no others do.
      let purpose = call.flags.bool("rehearsal") ? "rehearsal" : "recovery"
      try call.flags.set(
        "initial-cluster-token", "\(purpose)-\(survivor.owner.clusterID.hex)-\(survivor.lastIndex)")
    }
    if !["name", "initial-cluster", "initial-advertise-peer-urls"].contains(where: call.flags.isSet)
    {
      guard let own = survivor.membership[id: survivor.owner.nodeID], !own.name.isEmpty else {
        throw CommandFailure.badArguments(
          "the member is not in its own member list; pass --name, --initial-cluster and "
            + "--initial-advertise-peer-urls")
      }
      try call.flags.set("name", own.name)
      try call.flags.set("initial-advertise-peer-urls", own.peerURLs.joined(separator: ","))
      try call.flags.set(
        "initial-cluster", own.peerURLs.map { "\(own.name)=\($0)" }.joined(separator: ","))
    }
    return call
  }
}
