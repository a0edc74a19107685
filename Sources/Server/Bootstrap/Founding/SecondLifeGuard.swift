package import ApusActors
package import ApusBase
import ApusDataDirectory
import ApusHTTP
import ApusIntegrity
import ApusObservability
package import ApusPeerTransport
package import RaftActor
import StoreActor
import Synchronization

/// Keeps a founder that has not run yet out of a cluster that it does not belong to.
///
/// Its directory is new or freshly restored. If the cluster has known the member before, its votes could
/// lose committed writes. If the other founders began with other data (``FoundingData``), the members
/// would diverge. ``BootstrapProbe`` only reaches peers that are already running, so this guard asks each
/// peer as soon as it is connected, and holds its Raft messages until it has answered. Any thread.
package final class SecondLifeGuard: Sendable {
  private enum Finding {
    case compatible
    case knowsThisMember
    /// `isGuarded`: the peer makes the same comparison, and so ignores this member too.
    case otherData(isGuarded: Bool)
    case noAnswer
  }

  private struct Peer {
    enum State { case unknown, asked, cleared, foreign }

    var state = State.unknown
    var held: [Message] = []
    var failures = 0
  }

  /// Older messages beyond this limit are dropped. Raft sends them again.
  private static let heldMessagesMax = 16
  /// After this many failed queries, only the peer's vote requests are held, because its address
  /// may have changed since the cluster was founded.
  private static let failuresMax = 5

  private let member: MemberID
  private let cluster: ClusterID
  private let data: FoundingData
  private let voterCount: Int
  /// The peer URLs of the members that are known at startup.
  private let urls: [MemberID: [String]]
  private let raft: Inbox<RaftInput>
  private let process: any ProcessHost
  private let log: EtcdLogger
  private let transport = Mutex<PeerTransport?>(nil)
  private let isOver = Atomic(false)
  private let peers = Mutex<[MemberID: Peer]>([:])
  private let publishes = Atomic(false)

  /// Nil for a member that has run before, joins, or is alone.
  package init?(_ storage: MemberStorage, _ raft: Inbox<RaftInput>, process: any ProcessHost) {
    guard let data = storage.founding else { return nil }
    self.data = data
    member = storage.member
    cluster = storage.cluster
    voterCount = storage.confState.voters.count
    urls = Dictionary(
      storage.membership.peers(beside: storage).map { ($0.id, $0.urls) },
      uniquingKeysWith: { first, _ in first })
    self.raft = raft
    self.process = process
    log = process.log
  }

  /// Called before any peer is connected.
  package func start(asking peers: PeerTransport) { transport.withLock { $0 = peers } }

  /// A connection to a member was established. A foreign peer may have been given other data since.
  package func connected(_ other: MemberID) {
    guard !isOver.load(ordering: .relaxed) else { return }
    ask(other, ifIn: [.unknown, .foreign])
  }

  /// Returns the messages that may go to Raft at once.
  package func pass(_ messages: [Message]) -> [Message] {
    guard !isOver.load(ordering: .relaxed) else { return messages }
    return messages.filter { message in
      let passes = peers.withLock { peers in
        var peer = peers[message.from] ?? Peer()
        let isVote = message.kind == .vote || message.kind == .preVote
        let isUnreachable = peer.state != .foreign && peer.failures >= Self.failuresMax
        if peer.state == .cleared { return true }
        if isUnreachable, !isVote || message.logTerm <= Term.founding { return true }
        peer.held = Array((peer.held + [message]).suffix(Self.heldMessagesMax))
        peers[message.from] = peer
        return false
      }
      ask(message.from, ifIn: [.unknown])
      return passes
    }
  }

  /// This member is about to publish its client URLs.
  package func willPublish() { publishes.store(true, ordering: .relaxed) }

  /// The member has applied everything that the cluster had when it published.
  package func joined() { isOver.store(true, ordering: .relaxed) }

  // MARK: - Questions

  private func ask(_ other: MemberID, ifIn states: [Peer.State]) {
    let failures = peers.withLock { peers -> Int? in
      let peer = peers[other] ?? Peer()
      guard states.contains(peer.state) else { return nil }
      peers[other, default: Peer()].state = .asked
      return peer.failures
    }
    guard let failures else { return }
    // A member that was added later has an address that this member does not know yet.
    guard let urls = urls[other], !urls.isEmpty else { return conclude(other, .compatible) }
    let url = urls[failures % urls.count]
    askMembers(other, url) { [self] answer in
      guard let origin = answer.headers.first(FoundingData.header) else {
        return askHash(other, url)
      }
      conclude(other, origin == data.fingerprint.hex ? .compatible : .otherData(isGuarded: true))
    }
  }

  /// Calls `next` unless the member list already decides.
  private func askMembers(
    _ other: MemberID, _ url: String, next: @escaping @Sendable (PeerResponse) -> Void
  ) {
    guard let transport = transport.withLock({ $0 }) else { return conclude(other, .noAnswer) }
    transport.get(url, path: "/members") { [self] result in
      guard let answer = try? result.get(), answer.status == 200,
        answer.headers.first("X-Etcd-Cluster-ID") ?? cluster.hex == cluster.hex
      else { return conclude(other, .noAnswer) }
      // A peer that is still replaying its WAL, or waiting for a snapshot, knows no members yet.
      if MemberRecord.list(decodingJSON: answer.body)?.isEmpty == true {
        return conclude(other, .noAnswer)
      }
      // Once this member publishes, being known says nothing about an earlier run.
      if BootstrapProbe.knows(member, in: answer.body), !publishes.load(ordering: .relaxed) {
        return conclude(other, .knowsThisMember)
      }
      next(answer)
    }
  }

  private func askHash(_ other: MemberID, _ url: String) {
    guard let transport = transport.withLock({ $0 }) else { return conclude(other, .noAnswer) }
    transport.askHash(url, at: data.hash.revision, isComputed: true, cluster: cluster) {
      [self] hash in
      switch data.compare(with: hash) {
      case .differs: conclude(other, .otherData(isGuarded: false))
      case .noEvidence:
        // A peer that has just restarted may have replayed this member's earlier run since it sent its list.
        askMembers(other, url) { [self] _ in conclude(other, .compatible) }
      case .differsUnlessClusterHasServed:
        // The list must be newer than the hash. A member publishes before it serves.
        askMembers(other, url) { [self] answer in
          let hasServed = MemberRecord.list(decodingJSON: answer.body)?.contains {
            !$0.clientURLs.isEmpty
          }
          conclude(other, hasServed == false ? .otherData(isGuarded: false) : .compatible)
        }
      }
    }
  }

  // MARK: - Answers

  private func conclude(_ other: MemberID, _ finding: Finding) {
    switch finding {
    case .knowsThisMember:
      process.rejoin(RejoinCause("the cluster has known this member with other data"))
      process.exit(BootstrapProbe.secondLife(of: member))
    case .compatible:
      let held = settle(other, .cleared)
      if !held.isEmpty { raft.send(.messages(held)) }
    case .noAnswer:
      // The peer's next message triggers another query.
      _ = settle(other, .unknown)
      peers.withLock { $0[other]?.failures += 1 }
    case .otherData(let isGuarded):
      _ = settle(other, .foreign)
      let foreign = peers.withLock { $0.values.count { $0.state == .foreign } }
      let canFormQuorum = voterCount - foreign > voterCount / 2
      // A member that has published is part of a quorum with equal data.
      if !publishes.load(ordering: .relaxed), !isGuarded || !canFormQuorum {
        process.exit(Self.otherData(member, other))
      }
      log.error(
        "ignoring a member that began with other data", ("remote-peer-id", other.hex),
        ("error", Self.otherData(member, other)))
    }
  }

  /// - Returns: the messages that were held.
  private func settle(_ other: MemberID, _ state: Peer.State) -> [Message] {
    peers.withLock { peers in
      let peer = peers[other] ?? Peer()
      peers[other] = Peer(state: state, failures: peer.failures)
      return peer.held
    }
  }

  private static func otherData(_ member: MemberID, _ other: MemberID) -> String {
    "members \(member.hex) and \(other.hex) began with different data: only one of them was restored, "
      + "or they were restored from different snapshots. Stop all members, move their data directories "
      + "aside, and restore the same snapshot for each. To repair a single member, replace it instead "
      + "(member remove, member add)"
  }
}
