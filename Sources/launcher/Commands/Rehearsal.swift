// launcher start --from-backup

import ApusBase
import ApusConfiguration
import ArgumentParser
import Glibc

/// Fills the data directories of a local cluster from a continuous backup, by running `apusutl`.
struct Rehearsal: ParsableArguments {
  /// The flags of a member that `snapshot restore` takes too.
  private static let memberFlags = [
    "name", "data-dir", "wal-dir", "initial-cluster", "initial-cluster-token",
    "initial-advertise-peer-urls",
  ]
  private static let unfinishedMark = "The restore is not finished.\n"
  /// Each is also a member's flag, with `backup-` in front.
  private static let targetFlags = [
    "key-file", "s3-endpoint", "s3-region", "s3-ca-file", "s3-addressing",
  ]

  @Option(
    help: ArgumentHelp(
      "Restore the members from this continuous backup first. They never write to a backup, "
        + "even after a restart.", valueName: "url"))
  var fromBackup: String?

  @Option(help: ArgumentHelp("The revision to restore. (default: the newest)", valueName: "number"))
  var toRevision: String?

  @Option(help: ArgumentHelp("The time to restore, such as 10m or 15:30.", valueName: "time"))
  var toTime: String?

  @Option(help: ArgumentHelp("The history to use if there are several.", valueName: "name"))
  var history: String?

  @Option(help: ArgumentHelp("Read a versioned bucket as it was at this time.", valueName: "time"))
  var asOf: String?

  private var selection: [String] {
    [("to-revision", toRevision), ("to-time", toTime), ("history", history), ("as-of", asOf)]
      .compactMap { flag, value in value.map { "--\(flag)=\($0)" } }
  }

  func validate() throws {
    if fromBackup == nil, let flag = selection.first {
      throw ValidationError("\(flag) needs --from-backup.")
    }
  }

  /// For the owner of the data directory's lock.
  func prepare(_ cluster: ClusterFile) throws {
    let holdsData = Preflight.holdsData(cluster)
    if holdsData,
      try WholeFile.readIfPresent(cluster.rehearsalPath) == Bytes(Self.unfinishedMark.utf8)
    {
      throw failure(
        "the restore into \(cluster.dataDirectory) was interrupted before all members had their data; "
          + "move that directory aside, and start with --from-backup again")
    }
    if let fromBackup {
      guard !holdsData else {
        throw failure(
          "\(cluster.dataDirectory) holds a cluster's data already; start that cluster without "
            + "--from-backup, or choose another data-dir at \(cluster.path):\(cluster.dataDirectoryLine)"
        )
      }
      try restore(cluster, from: fromBackup)
    } else if !holdsData {
      // A restore that failed must not turn off the backup of a new, empty cluster.
      try? FileSystem.remove(cluster.rehearsalPath)
    }
    guard try FileSystem.exists(cluster.rehearsalPath) else { return }
    Files.writeAll(
      STDOUT_FILENO,
      "This is a rehearsal: the members write no backup while \(cluster.rehearsalPath) exists.\n")
  }

  /// All members get the same snapshot, so a backup that is still growing does no harm.
  private func restore(_ cluster: ClusterFile, from url: String) throws {
    let snapshot = cluster.rehearsalPath + ".db"
    try? FileSystem.remove(snapshot)
    defer { try? FileSystem.remove(snapshot) }
    let access = Self.targetFlags.compactMap { flag in
      cluster.members.map { $0.value(of: "backup-" + flag) }.first { !$0.isEmpty }.map {
        "--\(flag)=\($0)"
      }
    }
    // No client has seen this cluster, and whoever browses it wants the history.
    try apusutl(
      ["backup", "restore", url, "--output=" + snapshot, "--bump-revision=0"] + selection + access)
    // The mark is durable before there is any data from which a member could start.
    try WholeFile.replace(cluster.rehearsalPath, with: Self.unfinishedMark)
    try WholeFile.replace(cluster.identityPath, with: ClusterIdentity(of: cluster).jsonFile)
    for member in cluster.members {
      let flags = cluster.arguments(for: member).filter { argument in
        Self.memberFlags.contains { argument.hasPrefix("--\($0)=") }
      }
      try apusutl(["snapshot", "restore", snapshot] + flags)
    }
    try WholeFile.replace(
      cluster.rehearsalPath, with: "While this file exists, the members run without --backup-to.\n")
  }

  /// The program shares this one's terminal, so that it shows its progress and receives Ctrl-C.
  private func apusutl(_ arguments: [String]) throws {
    let program = Path.join(Files.programDirectory, "apusutl")
    var (child, status) = (pid_t(0), Int32(-1))
    let code = withArgumentVector(([program] + arguments).map { Bytes($0.utf8) }) {
      posix_spawn(&child, program, nil, nil, $0, environ)
    }
    guard code == 0 else { throw failure("\(program) cannot be run: \(SystemText.error(code))") }
    while waitpid(child, &status, 0) < 0, errno == EINTR {}
    guard status == 0 else {
      throw failure("the backup was not restored, so no member was started")
    }
  }
}
