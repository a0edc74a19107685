// Detects members that hang or are cut off from their peers, and moves calls away from them.

import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import Logging

/// What the probes have shown about one member.
struct MemberHealth {
  /// When the member began to fail its probes; nil while it counts as healthy.
  fileprivate var suspectSince: Instant?
  /// When the member last changed from suspect to healthy.
  fileprivate var recoveredAt = Instant.zero
  fileprivate var lastSuccess = Instant.zero
  fileprivate var lastProbe = Instant.zero
  /// The connection of the probe that is in flight.
  fileprivate weak var probed: Transport?
  /// The probe that suits the member. It holds for one connection, because a restart may have
  /// replaced the program.
  fileprivate var probe = HealthProbe.read
  fileprivate weak var probeHoldsFor: Transport?
  fileprivate var fastestProbe: Duration?
  /// When a relayed call last had to wait for a connection to the member.
  var lastAwaited = Instant.zero

  var isSuspect: Bool { suspectSince != nil }
}

/// Probes members with linearizable reads. Loop thread only.
///
/// HTTP/2 pings cannot do this job: etcd allows one every 5 s, and a member that is cut off from
/// its peers still answers them. A linearizable read succeeds only if the member runs, reaches a
/// quorum and applies entries.
///
/// A member is probed only while a call to it is slow or long-lived, or after one got no response.
/// A member that fails is *suspect*, and receives new calls only if all members are. Its calls are
/// moved only once another member has passed a probe, so an election or a slow network, which
/// affect all members, interrupt nothing.
final class HealthMonitor {
  /// After this long, a suspect member no longer causes a probe of all members with every tick.
  private static let searchTime: Duration = .seconds(5)
  /// After an election the members recover at slightly different moments.
  private static let recoveryGrace: Duration = .milliseconds(100)
  /// How long a relayed call without a deadline waits for a suspect member. Ending it costs more than
  /// a move: a write has an unknown outcome, and a download begins again.
  private static let stuckTime: Duration = .seconds(5)

  private unowned let pool: ChannelPool
  private let interval: Duration
  private var timer: LoopTimer?
  private var hasNewCalls = false

  init(pool: ChannelPool, interval: Duration) {
    self.pool = pool
    self.interval = min(max(interval, .milliseconds(100)), .seconds(3600))
  }

  private var tickTime: Duration { interval / 4 }

  /// Starts the monitor, which stops by itself when the client is idle.
  func noteCall() {
    hasNewCalls = true
    guard timer == nil else { return }
    timer = LoopTimer(loop: pool.loop) { [weak self] in self?.tick() }
    timer?.schedule(after: tickTime, every: tickTime)
  }

  func stop() { timer.take()?.cancel() }

  private func tick() {
    let now = Instant.now
    let members = pool.members
    for member in members {
      member.connectIfIdle()
      if member.lastError != nil || isOverdue(member.health, now) { didFail(member) }
    }
    let doubtful = members.filter { isInDoubt($0, now) }
    let stranded = doubtful.compactMap(\.health.suspectSince).max()
    let isSearching = stranded.map { now - $0 < Self.searchTime } ?? false
    let isActive = hasNewCalls || !doubtful.isEmpty
    for member in members {
      // Half a tick of tolerance, because ticks are not exact.
      let isDue = isSearching || now - member.health.lastProbe > interval - tickTime / 2
      let isWanted =
        stranded != nil || isActive && member.health.isSuspect
        || doubtful.contains { $0 === member }
      if isDue, isWanted { sendProbe(to: member) }
    }
    hasNewCalls = false
    if !isActive, members.allSatisfy({ $0.health.probed == nil }) { stop() }
  }

  private func isInDoubt(_ member: MemberLink, _ now: Instant) -> Bool {
    if member.health.lastAwaited > member.health.lastProbe, member.transport != nil { return true }
    return member.transports.contains { transport in
      transport.hasCall(startedBefore: now - tickTime)
        || transport.lastUnanswered > member.health.lastProbe && !member.health.isSuspect
    }
  }

  private func isOverdue(_ health: MemberHealth, _ now: Instant) -> Bool {
    guard let transport = health.probed else { return false }
    // While data arrives and no later call has overtaken the probe, it is queued behind that data.
    if now - transport.lastRead < tickTime, transport.newestAnswered < health.lastProbe {
      return false
    }
    return now - health.lastProbe > tickTime.scaled(by: 2.5) + (health.fastestProbe ?? .zero) * 2
  }

  private func sendProbe(to member: MemberLink) {
    guard member.health.probed == nil, let transport = member.transport else { return }
    if member.health.probeHoldsFor !== transport {
      member.health.probeHoldsFor = transport
      member.health.probe = pool.identifiesMembers ? .check : .read
    }
    let probe = member.health.probe
    let call = probe.start(on: transport, token: pool.tokens.fields)
    member.health.probed = transport
    member.health.lastProbe = call.started
    call.onEnd = { [weak self] status in
      member.health.probed = nil
      member.health.probe = probe.next(after: status, avoiding: self?.denials(at: member) ?? [])
      // The refusal of an unknown check says nothing about the member's health.
      if probe == .check, member.health.probe == .read { return self?.sendProbe(to: member) ?? () }
      // Any other error, such as "permission denied", comes from a working member.
      if status.isTransient || status.message == EtcdError.learnerUnsupported.message {
        self?.didFail(member)
      } else {
        self?.didPass(member)
      }
    }
  }

  /// A proxy knows which members run etcd, which has no audit log.
  private func denials(at member: MemberLink) -> [EtcdError] {
    if pool.identifiesMembers { return member.runsApus ? [.userEmpty, .permissionDenied] : [] }
    return pool.configuration.credentials == nil ? [.userEmpty] : []
  }

  private func didPass(_ member: MemberLink) {
    let now = Instant.now
    let latency = now - member.health.lastProbe
    member.health.fastestProbe = min(member.health.fastestProbe ?? latency, latency)
    member.health.lastSuccess = now
    guard member.health.suspectSince.take() != nil else { return }
    member.health.recoveredAt = now
    log("member passes health checks again", member)
  }

  private func didFail(_ member: MemberLink) {
    let now = Instant.now
    guard let since = member.health.suspectSince else {
      member.health.suspectSince = now
      log("member fails health checks; preferring other members", member)
      return pool.dispatchWaiting()
    }
    func hasAlternative(healthyFor time: Duration) -> Bool {
      pool.members.contains { other in
        !other.health.isSuspect && other.transport != nil && other.health.lastSuccess > since
          && now - other.health.recoveredAt > time
      }
    }
    if hasAlternative(healthyFor: Self.recoveryGrace) { member.moveCalls() }
    guard now - since > Self.stuckTime, hasAlternative(healthyFor: Self.stuckTime) else { return }
    // The client may repeat the call before this member sees the cancellation. etcd then deletes the
    // key of a cancelled `Lock`, even if the repeated call holds the lock with it. Apus spares a key
    // that was taken over, but only Apus marks it as such.
    let endsWrites = pool.members.allSatisfy(\.runsApus)
    for transport in member.transports {
      transport.endCalls(stuckSince: now - Self.stuckTime, includingWrites: endsWrites)
    }
  }

  private func log(_ message: Logger.Message, _ member: MemberLink) {
    pool.configuration.logger.info(message, metadata: ["endpoint": "\(member.endpoint)"])
  }
}
