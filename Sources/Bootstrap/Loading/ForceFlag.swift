import ApusAutopilot
import ApusBase
package import ApusConfiguration
package import ApusDataDirectory
package import ApusIntegrity
package import ApusObservability
package import ApusPeerTransport
import RaftActor
import StoreActor

/// Recognises a `--force-new-cluster` that nobody has taken away after the start that it was meant for.
package struct ForceFlag {
  private let configuration: MemberConfiguration
  /// Exists if the previous start had the flag.
  private let mark: StateFile<Bool>

  package init(_ configuration: MemberConfiguration) {
    self.configuration = configuration
    mark = StateFile(configuration.directory.member + "/forced")
  }

  /// Whether the member's cluster can go on as it is, so that forcing a new one would split it.
  package static func isNeedless(for copy: DataCopy, among peers: [HistoryReport]) -> Bool {
    let peers = peers.filter {
      !copy.owners.contains($0.id) && $0.cluster == copy.cluster
        && copy.coverage(by: $0.lineage, of: $0.cluster) != .conflict
    }
    let voters = copy.members.filter { !$0.isLearner }.map(\.id)
    let running = copy.owners.union(peers.map(\.id))
    return !peers.isEmpty && voters.count(where: running.contains) > voters.count / 2
      || peers.contains { $0.leader != 0 && !copy.owners.contains($0.leader) }
  }

  /// Blocks while it asks the other members.
  package func isLeftOver(dialing: PeerDialer, log: EtcdLogger) throws -> Bool {
    guard mark.exists else { return false }
    let copy = DataCopy(reading: configuration.directory)
    let peers = try HistoryReport.fetch(
      from: copy.peers.flatMap(\.peerURLs), dialing: dialing,
      timeout: AutopilotSettings(configuration).pollTimeout)
    guard Self.isNeedless(for: copy, among: peers) else { return false }
    log.warn(
      "ignoring --force-new-cluster, because the previous start had it too and the cluster has a "
        + "quorum. Remove the flag. To force a new cluster again, stop the other members first")
    return true
  }

  /// Notes whether this start had the flag. A full disk does not prevent the start.
  package func record() {
    if configuration.forceNewCluster { try? mark.write(true) } else { try? mark.remove() }
  }
}
