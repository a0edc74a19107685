package import ApusActors
package import ApusBase
package import ApusConfiguration
package import ApusObservability
package import ApusPeerTransport
package import ApusStorage
package import RaftActor
package import StoreActor

/// The running member around the actors that check and repair its data.
package protocol IntegrityHost: Sendable {
  var configuration: MemberConfiguration { get }
  var owner: WALMetadata { get }
  var raft: RaftNode { get }
  var store: KVStore { get }
  var backend: Backend { get }
  var peers: PeerTransport { get }
  var loop: EventLoop { get }
  /// For work that reads whole files.
  var exportThread: ThreadExecutor { get }
  var metrics: DamageMetrics { get }
  var log: EtcdLogger { get }

  func read(
    _ read: StoreRead.Kind, linearizable: Bool,
    completion: @escaping @Sendable (StoreReply.Outcome) -> Void)
  func propose(alarm request: Bytes)
  /// Takes the member out of service at once. Any thread.
  func stop(for damage: Damage) -> Never
}

/// The process around a ``StandbyRepair``.
package protocol StandbyHost {
  /// The peer URLs of the other members in `--initial-cluster`. It may block on DNS.
  func listedPeers() -> [EtcdURL]
  func restartAsMember() -> Never
  /// Returns only in manual mode, where an operator replaces the member.
  func rejoin(because reason: String)
}
