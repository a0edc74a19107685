import ApusActors
import ApusBase
import ApusConfiguration
import ApusObservability
import RaftActor
import StoreActor
import Synchronization

/// Reports damaged values in the server log and the metrics, and keeps their member from leading:
/// it could not send a snapshot to a follower that needs one. Called on the event loop.
final class DamageMonitor: Sendable {
  private struct State {
    var reported: ValueDamage?
    var transfers: TransferSchedule
  }

  private let raft: RaftNode
  private let metrics: DamageMetrics
  private let log: EtcdLogger
  private let state: Mutex<State>

  init(_ wiring: MemberWiring, _ raft: RaftNode) {
    self.raft = raft
    metrics = wiring.metrics.damage
    log = wiring.log
    state = Mutex(
      State(transfers: TransferSchedule(electionTicks: wiring.configuration.electionTicks)))
  }

  func tick(_ damage: ValueDamage?) {
    state.withLock { state in
      if damage != state.reported { report(damage) }
      state.reported = damage
      guard damage != nil else { return state.transfers.reset() }
      let status = raft.status
      let voters = status.peers.filter {
        $0.id != status.id && !$0.isLearner && $0.state == .replicate
      }
      guard
        let successor = state.transfers.tick(among: status.role == .leader ? voters.map(\.id) : [])
      else { return }
      log.warn("transferring leadership because the store is damaged", ("to", successor.hex))
      raft.inbox.send(.transferLeader(to: successor))
    }
  }

  private func report(_ damage: ValueDamage?) {
    metrics.isDamaged.set(damage != nil)
    metrics.values.set(damage?.count ?? 0)
    guard let damage else { return log.info("the store no longer has damaged values") }
    log.error(
      "found a damaged value in the store; requests that need it fail on this member",
      ("damaged-values", damage.count), ("error", "\(damage.newest)"))
  }
}

/// When a member that should not lead transfers its leadership, and to whom.
///
/// The successor may be damaged too and hand it back, and each transfer interrupts writes. So the
/// voters are tried in turn, at growing intervals.
struct TransferSchedule {
  private static let doublingsMax = 6

  private let electionTicks: Int
  private var attempts = 0
  private var ticksLeft = 0

  init(electionTicks: Int) { self.electionTicks = electionTicks }

  mutating func reset() { (attempts, ticksLeft) = (0, 0) }

  /// - Parameter voters: those that could take over; none if this member does not lead.
  mutating func tick(among voters: [MemberID]) -> MemberID? {
    ticksLeft = max(0, ticksLeft - 1)
    guard ticksLeft == 0, !voters.isEmpty else { return nil }
    defer { attempts += 1 }
    ticksLeft = electionTicks << min(attempts + 1, Self.doublingsMax)
    return voters[attempts % voters.count]
  }
}
