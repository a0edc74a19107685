import ApusAutopilot
import ApusBase
package import ApusConfiguration
import ApusIntegrity
package import ApusObservability
package import ApusPeerTransport
package import StoreActor
import Synchronization

/// Undoes the founding of a cluster if this member turns out to belong to an existing one.
///
/// A founder that has lost its disk cannot know of members that `--initial-cluster` omits until
/// they dial it, which may be after it has founded a second cluster. Any thread.
package final class RivalClusterGuard: Sendable {
  private let settings: AutopilotSettings
  private let cluster: ClusterID
  private let metrics: DamageMetrics
  private let process: any ProcessHost
  private let member = Mutex<(store: KVStore, peers: PeerTransport)?>(nil)
  private let nextQuestion = Mutex(Instant.zero)

  /// Nil in manual mode.
  package init?(
    _ storage: MemberStorage, _ configuration: MemberConfiguration, metrics: DamageMetrics,
    process: any ProcessHost
  ) {
    guard configuration.membership == .auto else { return nil }
    settings = AutopilotSettings(configuration)
    cluster = storage.cluster
    self.metrics = metrics
    self.process = process
  }

  /// Whether `own` still has its founding membership, and another cluster has members with the same
  /// names and peer URLs.
  private static func duplicates(_ own: ClusterView, _ other: MemberReport) -> Bool {
    own.cluster == ChosenID.cluster(founders: own.members) && other.view.cluster != own.cluster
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
        Self.duplicates(ClusterView(cluster: cluster, store.status.membership), other)
      else { return }
      // A stray member of an abandoned cluster must not stop one that is in use.
      guard other.pilot?.leader ?? 0 != 0 || store.status.revision <= 1 else {
        if metrics.historiesDiffer.value == 0 {
          process.log.error(
            "a member of another cluster lists this member too", ("remote-peer-url", url),
            ("advice", Damage.historyAdvice))
        }
        return metrics.historiesDiffer.set(true)
      }
      process.rejoin(
        RejoinCause(
          "it has founded a cluster although cluster \(other.view.cluster.hex) has a member with its "
            + "name and peer URLs; --initial-cluster is incomplete"))
    }
  }
}
