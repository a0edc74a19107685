import ApusBase

/// The processes of a cluster. They are kept on disk, so that the next launcher can wait for those
/// that are still exiting, and name those that had no ``Tether``.
struct ProcessRecord: Codable, Equatable, Sendable {
  struct Member: Codable, Equatable, Sendable {
    let name: String
    let pid: Int32
    let startTicks: UInt64

    private enum CodingKeys: String, CodingKey {
      case name, pid
      case startTicks = "start-ticks"
    }
  }

  let members: [Member]

  /// Members of an earlier launcher that are still there.
  static func survivors(_ cluster: any ClusterLocation) -> [Member] {
    guard let json = try? WholeFile.read(cluster.processesPath),
      let record = ProcessRecord(json: json)
    else { return [] }
    var alive: [Member] {
      record.members.filter {
        ProcessTable.isAlive(ProcessIdentity(pid: $0.pid, startTicks: $0.startTicks))
      }
    }
    // The members of a launcher that has just been killed need a moment to exit.
    let deadline = Instant.now + .seconds(1)
    while !alive.isEmpty, Instant.now < deadline { blockThread(for: .milliseconds(10)) }
    return alive
  }

  /// What to tell the user about survivors; nil if there are none.
  ///
  /// A member that takes over a second to exit, as on a hung disk, is named too.
  static func advice(_ survivors: [Member]) -> String? {
    if survivors.isEmpty { return nil }
    let list = survivors.map { "\($0.name) (pid \($0.pid))" }.joined(separator: ", ")
    let pids = survivors.map { String($0.pid) }.joined(separator: " ")
    return "members of an earlier launcher are still running: \(list); stop them with: kill \(pids)"
  }
}
