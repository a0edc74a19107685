import ApusActors
import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusConfiguration
import ApusIntegrity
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
  private let autopilot: Inbox<AutopilotInput>
  private let supervisor: Inbox<SupervisorInput>
  private let secondLife: SecondLifeGuard?
  private let rivals: RivalClusterGuard?
  private let history: HistoryMonitor
  /// Reads received snapshots.
  private let examiner: ThreadExecutor
  /// The last entry of the snapshot that it reads; 0 = none.
  private let examined = Atomic<LogIndex>(0)
  private let log: EtcdLogger
  private let failsOverFast: Bool
  /// Ticks of an election timeout that a member need not wait for once its first peer is there; taken once.
  private let ticksToSkip: Mutex<Int?>

  init(
    _ wiring: MemberWiring, _ raft: Inbox<RaftInput>, _ secondLife: SecondLifeGuard?,
    _ rivals: RivalClusterGuard?, _ history: HistoryMonitor
  ) {
    self.raft = raft
    self.secondLife = secondLife
    self.rivals = rivals
    self.history = history
    servers = wiring.servers
    pages = wiring.servicesInbox
    autopilot = wiring.autopilotInbox
    supervisor = wiring.supervisorInbox
    examiner = wiring.exportThread
    log = wiring.log
    let configuration = wiring.configuration
    failsOverFast = configuration.fastFailover
    let skips =
      configuration.initialElectionTickAdvance && wiring.storage.confState.voters.count > 1
    ticksToSkip = Mutex(skips ? configuration.electionTicks - 2 : nil)
  }

  func received(_ messages: [Message]) {
    var messages = secondLife?.pass(messages) ?? messages
    messages = history.assumeIsolated { [messages] in $0.pass(messages) }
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
    if succeeded { log.info("sent database snapshot", ("remote-peer-id", member.hex)) }
    raft.send(.snapshotSent(to: member, succeeded: succeeded))
  }

  /// Raft hears of it once it is known to be good: there is no way back from then on.
  func snapshotReceived(_ message: Message, path: String) {
    guard let snapshot = message.snapshot else { return }
    examined.store(snapshot.metadata.index, ordering: .releasing)
    examiner.execute { [self] in
      defer { history.executor.execute { [self] in examined.store(0, ordering: .releasing) } }
      do {
        let lineage = try ReceivedStore.examine(path, snapshot)
        log.info("received database snapshot", ("path", path), ("from", message.from.hex))
        history.executor.execute { [self] in
          history.assumeIsolated { $0.checkSnapshot(lineage, from: message.from) }
          raft.send(.messages([message]))
        }
      } catch {
        log.warn(
          "a received database snapshot is invalid", ("path", path), ("from", message.from.hex),
          ("error", "\(error)"))
        ReceivedStore.remove(path)
      }
    }
  }

  func requested(_ request: PeerRequest) {
    switch request.path {
    case Report.path: autopilot.send(.request(request))
    case HistoryReport.path: history.inbox.send(.request(request))
    default: pages.send(.request(request))
    }
  }

  func peerChanged(_ member: MemberID, isActive: Bool) {
    servers.send(.linkChanged(member, isActive: isActive))
    guard isActive else { return }
    secondLife?.connected(member)
    history.inbox.send(.connected(member))
    raft.send(.peerConnected)
    if let ticks = ticksToSkip.withLock({ $0.take() }) { raft.send(.advance(ticks: ticks)) }
  }

  func calledByOtherCluster(at urls: [String]) { rivals?.called(byMemberAt: urls) }

  func removedFromCluster() { supervisor.send(.removed) }
}
