package import ApusAutopilot
import ApusBase
package import ApusConfiguration
package import ApusPeerTransport
package import StoreActor
import Synchronization

/// Takes back the founding of a cluster beside one that already has this member.
///
/// A founder that has lost its disk cannot know of members that `--initial-cluster` omits until they
/// dial it, which may be after it has founded a second cluster. Any thread.
package final class RivalClusterGuard: Sendable {
  private let settings: AutopilotSettings
  private let cluster: ClusterID
  private let process: any ProcessHost
  private let member = Mutex<(store: KVStore, peers: PeerTransport)?>(nil)
  private let nextQuestion = Mutex(Instant.zero)

  /// Nil in manual mode.
  package init?(
    _ storage: MemberStorage, _ configuration: MemberConfiguration, process: any ProcessHost
  ) {
    guard configuration.membership == .auto else { return nil }
    settings = AutopilotSettings(configuration)
    cluster = storage.cluster
    self.process = process
  }

  /// Whether `own` is as it was founded, and another cluster with a leader has all its members' places.
  package static func yields(_ own: ClusterView, to other: MemberReport) -> Bool {
    own.cluster == ChosenID.cluster(founders: own.members) && other.view.cluster != own.cluster
      && other.pilot?.leader ?? 0 != 0
      && own.members.allSatisfy { founder in
        other.view.members.contains { $0.name == founder.name && $0.peerURLs == founder.peerURLs }
      }
  }

  package func start(_ store: KVStore, _ peers: PeerTransport) {
    member.withLock { $0 = (store, peers) }
  }

  /// A member of another cluster has sent a Raft request, which it repeats several times a second.
  package func called(byMemberAt urls: [String]) {
    let isDue = nextQuestion.withLock { next in
      guard Instant.now >= next else { return false }
      next = .now + settings.pollInterval
      return true
    }
    guard isDue, let (store, peers) = member.withLock({ $0 }), let url = urls.randomElement() else {
      return
    }
    peers.get(url, path: Report.path) { [self] result in
      guard let other = (try? result.get()).flatMap(Report.init)?.member,
        Self.yields(ClusterView(cluster: cluster, store.status.membership), to: other)
      else { return }
      process.rejoin(
        RejoinCause(
          "it has founded a cluster although cluster \(other.view.cluster.hex) has a member with its "
            + "name and peer URLs; --initial-cluster is incomplete"))
    }
  }
}
