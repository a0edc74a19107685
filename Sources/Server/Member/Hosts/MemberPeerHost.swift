import ApusActors
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusCompatibility
import ApusConfiguration
import ApusDataDirectory
import ApusDiagnosis
import ApusObservability
import ApusPeerTransport
import RaftActor
import StoreActor
import Synchronization

/// Passes what comes from other members to Raft, the peer pages and the clients.
final class MemberPeerHost: PeerHost {
  private let raft: Inbox<RaftInput>
  private let servers: ServerInboxes
  private let pages: Inbox<PeerServiceInput>
  private let supervisor: Inbox<SupervisorInput>
  private let connected = Mutex<SlowProtocols?>(nil)
  /// Reads received snapshots.
  private let examiner: ThreadExecutor
  /// The last entry of the snapshot that it reads; 0 = none.
  private let examined = Atomic<LogIndex>(0)
  /// The last snapshot that Raft was given. The WAL may need its file, even if it arrives again.
  private let admitted = Atomic<LogIndex>(0)
  private let etcdFiles: EtcdFiles
  private let wayBack: WayBackTarget
  private let wayBackKeeper: Inbox<WayBackInput>
  private let log: EtcdLogger
  private let events: EventRecorder
  private let failsOverFast: Bool
  /// Ticks of an election timeout that a member need not wait for once its first peer is there; taken once.
  private let ticksToSkip: Mutex<Int?>

  init(_ wiring: MemberWiring, _ raft: Inbox<RaftInput>, _ events: EventRecorder) {
    self.raft = raft
    self.events = events
    servers = wiring.servers
    pages = wiring.servicesInbox
    supervisor = wiring.supervisorInbox
    examiner = wiring.exportThread
    log = wiring.log
    let configuration = wiring.configuration
    etcdFiles = EtcdFiles(configuration.directory)
    wayBack = configuration.wayBack.target
    wayBackKeeper = wiring.wayBackInbox
    failsOverFast = configuration.fastFailover
    let skips =
      configuration.initialElectionTickAdvance && wiring.storage.confState.voters.count > 1
    ticksToSkip = Mutex(skips ? configuration.electionTicks - 2 : nil)
  }

  /// Must be called before the transport starts. The protocols need it, so they are created later.
  func connect(_ protocols: SlowProtocols) { connected.withLock { $0 = protocols } }

  private var protocols: SlowProtocols {
    guard let protocols = connected.withLock({ $0 }) else {
      preconditionFailure("the peer transport has started too early")
    }
    return protocols
  }

  func received(_ messages: [Message]) {
    var messages = protocols.peerGuard.pass(messages)
    // Raft would reject what follows a snapshot that it has not heard of yet, and the leader would make another one.
    let index = examined.load(ordering: .acquiring)
    if index != 0 { messages.removeAll { $0.kind == .append && $0.index == index } }
    raft.send(.messages(messages))
  }

  func unreachable(_ member: MemberID) { raft.send(.unreachable(member)) }

  func peerGone(_ member: MemberID, inactive: [MemberID]) {
    if failsOverFast { raft.send(.gone(member, inactive: inactive)) }
  }

  func snapshotSent(to member: MemberID, succeeded: Bool) {
    events.record(.snapshot, about: member) {
      "\(succeeded ? "has sent" : "failed to send") a snapshot to \($0)"
    }
    raft.send(.snapshotSent(to: member, succeeded: succeeded))
  }

  func snapshotBegan() { wayBackKeeper.send(.secondStore) }

  /// Raft hears of it once it is known to be good: there is no way back from then on.
  func snapshotReceived(_ message: Message, path: String) {
    guard let snapshot = message.snapshot else { return }
    wayBackKeeper.send(.secondStore)
    examined.store(snapshot.metadata.index, ordering: .releasing)
    protocols.peerGuard.runtime.spawn { [self] in
      defer { examined.store(0, ordering: .releasing) }
      do {
        let lineage = try await examiner.perform {
          Result { try ReceivedStore.examine(path, snapshot) }
        }.get()
        log.info("received database snapshot", ("path", path), ("from", message.from.hex))
        guard try await protocols.peerGuard.admits(snapshot: lineage, from: message.from) else {
          return ReceivedStore.remove(path)
        }
        try await examiner.perform { [self] in
          Result { if etcdFiles.areNeeded(with: wayBack) { try etcdFiles.write(snapshot) } }
        }.get()
        admitted.store(snapshot.metadata.index, ordering: .relaxed)
        raft.send(.messages([message]))
      } catch {
        log.warn(
          "a received database snapshot is invalid", ("path", path), ("from", message.from.hex),
          ("error", "\(error)"))
        if admitted.load(ordering: .relaxed) != snapshot.metadata.index {
          ReceivedStore.remove(path)
        }
      }
    }
  }

  func requested(_ request: PeerRequest) {
    if !protocols.serve(request) { pages.send(.request(request)) }
  }

  func linksChanged(areCongested: Bool) { servers.send(.linksCongested(areCongested)) }

  func peerStated(_ release: Release, _ member: MemberID) {
    protocols.publisher.assumeIsolated { $0.handle(.stated(release, by: member)) }
  }

  func peerChanged(_ member: MemberID, isActive: Bool) {
    events.record(.peer, about: member) {
      isActive ? "is connected to \($0)" : "lost its connection to \($0)"
    }
    if isActive { events.mayLag(member) }
    servers.send(.linkChanged(member, isActive: isActive))
    protocols.publisher.assumeIsolated { $0.handle(.linkChanged(member)) }
    guard isActive else { return }
    protocols.peerGuard.assumeIsolated { $0.examine(member) }
    raft.send(.peerConnected)
    if let ticks = ticksToSkip.withLock({ $0.take() }) { raft.send(.advance(ticks: ticks)) }
  }

  func called(by sender: PeerMember, isOfOtherCluster: Bool) {
    protocols.peerGuard.assumeIsolated {
      $0.called(by: sender.id, at: sender.urls, isOfOtherCluster: isOfOtherCluster)
    }
  }

  func removedFromCluster(accordingTo peer: MemberID) {
    protocols.peerGuard.runtime.spawn { [self] in
      if try await protocols.peerGuard.removals.believesRemoval(reportedBy: peer) {
        supervisor.send(.removed)
      }
    }
  }
}
