package import ApusAutopilot
import ApusBase
package import ApusConfiguration
package import ApusDataDirectory
package import ApusObservability
package import ApusPeerTransport
import StoreActor

/// Decides whether `--force-new-cluster` is meant for this start. The flag is easily left in place, and
/// would then split the cluster at the next reboot.
package struct ForceFlag {
  package enum Verdict: Sendable {
    case applies
    /// It has acted at an earlier start, and members have joined since.
    case alreadyUsed
    /// The others have a leader, and would take their removal as a reason to rejoin.
    case clusterIsRunning

    /// - Parameter peers: what the other members report.
    package init(_ copy: DataCopy, wasUsed: Bool, address: MemberAddress, peers: [MemberReport]) {
      // A copy that is started at other URLs is no part of that cluster.
      let isRunning = peers.contains { peer in
        guard let pilot = peer.pilot, pilot.isAutomatic, pilot.id == pilot.leader else {
          return false
        }
        return peer.view.cluster == copy.cluster
          && peer.view.members.contains { $0.peerURLs.sorted() == address.peerURLs }
      }
      self =
        copy.peers.isEmpty
        ? .applies : wasUsed ? .alreadyUsed : isRunning ? .clusterIsRunning : .applies
    }
  }

  private let configuration: MemberConfiguration
  /// Exists from a forced start until a start without the flag.
  private let mark: StateFile<Bool>
  private var verdict = Verdict.applies

  package init(_ configuration: MemberConfiguration) {
    self.configuration = configuration
    mark = StateFile(configuration.directory.member + "/forced")
  }

  /// Blocks while it asks the other members.
  package mutating func applies(dialing: PeerDialer, log: EtcdLogger) throws -> Bool {
    let (copy, settings) = (
      DataCopy(reading: configuration.directory), AutopilotSettings(configuration)
    )
    let pages = (mark.exists ? [] : copy.peers).flatMap(\.peerURLs).compactMap {
      try? PeerPages.Page(url: EtcdURL($0), target: Report.path)
    }
    let peers = try PeerPages.get(pages, dialing: dialing, timeout: settings.pollTimeout)
      .compactMap { $0.flatMap(Report.init)?.member }
    verdict = Verdict(copy, wasUsed: mark.exists, address: settings.address, peers: peers)
    switch verdict {
    case .applies: return true
    case .alreadyUsed:
      log.warn(
        "ignoring --force-new-cluster, because the previous start had it too. Remove the flag. To "
          + "force a new cluster again, delete this file and restart", ("path", mark.path))
    case .clusterIsRunning:
      log.warn(
        "ignoring --force-new-cluster, because the other members have a leader. Remove the flag. To "
          + "force a new cluster, stop them first")
    }
    return false
  }

  /// Notes whether this start had the flag. A full disk does not prevent the start.
  package func record() {
    if !configuration.forceNewCluster {
      try? mark.remove()
    } else if verdict != .clusterIsRunning {
      try? mark.write(true)
    }
  }
}
