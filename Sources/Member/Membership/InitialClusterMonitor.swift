import ApusBase
import ApusConfiguration
import ApusObservability
import RaftActor
import StoreActor
import Synchronization

/// Reports members that `--initial-cluster` names but the data directory does not know.
///
/// As in etcd, the flag has no effect once the directory holds data. A member that first ran alone
/// therefore stays a cluster of its own, although its operator believes that it has joined others.
/// Called on the event loop.
final class InitialClusterMonitor: Sendable {
  private let member: MemberID
  private let others: [MemberConfiguration.InitialMember]
  private let dataDirectory: String
  /// The membership is as recent as the WAL once the store has applied this entry.
  private let commitAtStart: LogIndex
  private let gauge: Gauge
  private let log: EtcdLogger
  private let examined = Mutex<Membership?>(nil)

  /// Nil if the member has just founded or joined its cluster by these flags, and with
  /// `--membership=auto`, where the flag also lists members that have yet to join.
  init?(_ wiring: MemberWiring) {
    let configuration = wiring.configuration
    guard !wiring.storage.isNew, configuration.membership == .manual else { return nil }
    member = wiring.storage.member
    others = configuration.initialCluster.filter { $0.name != configuration.name }
    dataDirectory = configuration.dataDirectory
    commitAtStart = wiring.storage.hardState.commit
    gauge = wiring.metrics.setup.unknownInitialMembers
    log = wiring.log
  }

  func tick(_ status: StoreStatus) {
    let membership = status.membership
    guard status.applied >= commitAtStart, membership[id: member] != nil else { return }
    let previous = examined.withLock { examined in
      defer { examined = membership }
      return examined
    }
    guard previous != membership else { return }
    let absent = others.filter { !$0.belongs(to: membership) }
    // Only the IDs of removed members are stored, so each of them may explain any absent name.
    let unknown = max(0, absent.count - membership.removed.count)
    gauge.set(unknown)
    guard previous == nil, !absent.isEmpty else { return }
    let names = absent.map(\.name)
    guard unknown > 0 else {
      return log.info(
        "--initial-cluster is ignored; it names members that are no longer in the cluster",
        ("absent-members", names))
    }
    log.warn(
      "--initial-cluster names members that are not in the cluster of this data directory; the "
        + "flag is ignored, and this member does not share its data with them",
      ("absent-members", names), ("actual-peer-urls", membership.members.flatMap(\.peerURLs)),
      ("data-dir", dataDirectory),
      (
        "advice",
        "to form the cluster that the flag describes, save a snapshot of any keys you need, stop "
          + "this member, move its data directory aside and start it again; otherwise correct "
          + "the flag"
      ))
  }
}

extension MemberConfiguration.InitialMember {
  /// Either is enough, because a member can be renamed and its peer URLs can be updated.
  fileprivate func belongs(to membership: Membership) -> Bool {
    let urls = peerURLs.map(\.description)
    return membership.members.contains {
      $0.name == name || $0.peerURLs.contains(where: urls.contains)
    }
  }
}
