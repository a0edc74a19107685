import ApusBase
import ApusConfiguration

/// Where a cluster's files are. That is enough to reach its launcher and to read its logs.
protocol ClusterLocation {
  /// The path of its cluster.conf, as the user gave it.
  var path: String { get }
  var dataDirectory: String { get }
  var memberNames: [String] { get }
}

/// What the launcher keeps beside the members' data.
extension ClusterLocation {
  func logPath(of name: String) -> String { Path.join(dataDirectory, name + ".log") }
  var journalPath: String { Path.join(dataDirectory, "launcher.log.json") }
  var socketPath: String { Path.join(dataDirectory, "launcher.sock") }
  var lockPath: String { Path.join(dataDirectory, DataDirectoryLock.fileName) }
  var processesPath: String { Path.join(dataDirectory, "launcher.json") }
  /// Exists if the data was restored by `--from-backup`.
  var rehearsalPath: String { Path.join(dataDirectory, "launcher.rehearsal") }
  var identityPath: String { Path.join(dataDirectory, "cluster.json") }
}

extension ClusterFile: ClusterLocation {
  var memberNames: [String] { members.map(\.name) }

  /// Where the member keeps what it has acknowledged: its write-ahead log.
  func acknowledgedPath(of member: MemberPlan) -> String {
    let own = member.value(of: "wal-dir")
    return own.isEmpty ? Path.join(dataPath(of: member), "member/wal") : own
  }
}
