import ApusActors
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusConfiguration
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import ApusStorage
import RaftActor
import StoreActor

/// Gives the checks of a member's data their access to its store, its peers and its process.
struct MemberIntegrityHost: IntegrityHost {
  let configuration: MemberConfiguration
  let owner: WALMetadata
  let raft: RaftNode
  let store: KVStore
  let backend: Backend
  let peers: PeerTransport
  let loop: EventLoop
  let exportThread: ThreadExecutor
  let metrics: DamageMetrics
  let log: EtcdLogger
  private let servers: ServerInboxes

  init(_ wiring: MemberWiring, _ raft: RaftNode, _ store: KVStore, _ peers: PeerTransport) {
    configuration = wiring.configuration
    owner = WALMetadata(nodeID: wiring.storage.member, clusterID: wiring.storage.cluster)
    self.raft = raft
    self.store = store
    backend = wiring.storage.backend
    self.peers = peers
    loop = wiring.loop
    exportThread = wiring.exportThread
    metrics = wiring.metrics.damage
    log = wiring.log
    servers = wiring.servers
  }

  func read(
    _ read: StoreRead.Kind, linearizable: Bool,
    completion: @escaping @Sendable (StoreReply.Outcome) -> Void
  ) {
    servers.send(.read(read, linearizable: linearizable, completion))
  }

  func propose(alarm request: Bytes) { servers.send(.propose(.alarm, request) { _ in }) }

  func stop(for damage: Damage) -> Never { FatalExit(log: log).end(damage) }
}
