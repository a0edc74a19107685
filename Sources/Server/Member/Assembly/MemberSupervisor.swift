import ApusActors
import ApusBase
import ApusObservability
import Glibc
import RaftActor

/// A message to the ``MemberSupervisor``.
enum SupervisorInput: Sendable {
  case softState(RaftCore.SoftState)
  /// The last client connection is gone.
  case connectionsIdle
  /// A peer reports that this member was removed from the cluster.
  case removed
  /// The removal of this member was applied here.
  case removalApplied
}

/// What a supervisor does with its member. Called on the loop.
protocol SupervisedMember: AnyObject, Sendable {
  /// One heartbeat interval has passed; the count since start.
  func tick(_ count: Int)
  /// This leader's heartbeats are late.
  func heartbeatsLate(by excess: Duration)
  /// Starts a leadership transfer. Returns false if there is no other voter.
  func transferLeadership() -> Bool
  func stopServing()
  /// Writes and closes everything, then ends the loop.
  func end(signal: Int32)
}

/// Drives the member's ticks, handles signals, and runs the steps of a shutdown.
actor MemberSupervisor {
  /// How long a shutdown waits for a new leader, and for clients to be done.
  private static let transferTime: Duration = .seconds(1)
  private static let drainTime: Duration = .seconds(2)
  /// How long a member goes on after it has applied its own removal.
  private static let removalDelay: Duration = .seconds(1)

  private nonisolated let executor: EventLoop
  nonisolated var unownedExecutor: UnownedSerialExecutor {
    executor.asUnownedSerialExecutor()
  }

  nonisolated let inbox: Inbox<SupervisorInput>
  private let member: any SupervisedMember
  /// Whether the process continues after the member's removal (`--membership=auto`).
  private let rejoins: Bool
  private let log: EtcdLogger
  private var timer: LoopTimer?
  private var deadline: LoopTimer?
  /// Set once this member's removal was applied.
  private var departure: LoopTimer?
  private var signals: [SignalSource] = []
  private let tickInterval: Duration
  private var ticks = 0
  /// The last tick, as leader.
  private var tickedAt: Instant?
  private var softState = RaftCore.SoftState(role: .follower, leader: 0, term: 0)

  private enum Phase { case running, transferring, draining, ended }

  private var phase = Phase.running
  /// The signal that ended the member; 0 = none.
  private var signal: Int32 = 0

  init(
    tickInterval: Duration, inbox: Inbox<SupervisorInput>, executor: EventLoop,
    member: any SupervisedMember, rejoins: Bool = false, log: EtcdLogger
  ) {
    self.tickInterval = tickInterval
    self.inbox = inbox
    self.executor = executor
    self.member = member
    self.rejoins = rejoins
    self.log = log
  }

  nonisolated func start() {
    inbox.connect(to: executor) { [weak self] batch in
      self?.assumeIsolated { supervisor in
        for input in batch { supervisor.handle(input) }
      }
    }
    executor.execute { [self] in
      assumeIsolated { $0.begin() }
    }
  }

  private func begin() {
    let timer = LoopTimer(loop: executor) { self.tick() }
    timer.schedule(after: tickInterval, every: tickInterval)
    self.timer = timer
    for number in [SIGINT, SIGTERM] {
      do throws(SystemCallError) {
        signals.append(
          try SignalSource(number, loop: executor) { self.received(number) })
      } catch {
        log.warn("cannot handle a signal", ("signal", number), ("error", "\(error)"))
      }
    }
  }

  private func tick() {
    ticks += 1
    noteLateness()
    member.tick(ticks)
  }

  /// Reports late heartbeats: a leader sends them on each tick, and more than two intervals have
  /// passed since the last.
  private func noteLateness() {
    let now = Instant.now
    defer { tickedAt = softState.role == .leader ? now : nil }
    guard softState.role == .leader, let tickedAt else { return }
    let excess = (now - tickedAt) - tickInterval * 2
    if excess > .zero { member.heartbeatsLate(by: excess) }
  }

  private func handle(_ input: SupervisorInput) {
    switch input {
    case .softState(let state):
      softState = state
      // The successor may need this member's vote, so the member stays until the election is over.
      if phase == .transferring, state.role != .leader, state.leader != 0 { drain() }
    case .connectionsIdle: if phase == .draining { end() }
    case .removed: endRemoved()
    case .removalApplied: leave()
    }
  }

  // MARK: - Removal

  /// Shuts down after a delay, because if this member is the leader, the others learn of its
  /// removal from it.
  private func leave() {
    guard phase == .running, departure == nil else { return }
    let first = LoopTimer(loop: executor) { self.transferLeaving() }
    first.schedule(after: tickInterval * 2)
    departure = first
    // Nobody watches an automatic removal, so the member stays until a peer confirms it. A peer that
    // does not know that the removal is committed may still need this member's vote.
    if !rejoins { wait(Self.removalDelay) { self.endRemoved() } }
  }

  /// Runs after a delay, because the successor does not campaign until it has applied the removal.
  private func transferLeaving() {
    guard phase == .running, softState.role == .leader else { return }
    _ = member.transferLeadership()
  }

  private func endRemoved() {
    guard phase == .running else { return }
    log.warn(
      "server error", ("error", "the member has been permanently removed from the cluster"))
    if !rejoins {
      log.warn(
        "data-dir used by this member must be removed",
        (
          "advice",
          "move it aside; after a forced start elsewhere, it may hold the only copy of writes"
        ))
    }
    phase = .transferring
    drain()
  }

  // MARK: - Shutdown

  private func received(_ number: Int32) {
    if rejoins, signal == 0 {
      // The program is about to restart itself, and would forget the signal.
      if phase == .ended { _exit(MemberProgram.end(bySignal: number, log)) }
      signal = number
    }
    guard phase == .running else { return }
    signal = number
    log.info(
      "received signal; shutting down", ("signal", number == SIGINT ? "interrupt" : "terminated"))
    phase = .transferring
    if softState.role == .leader, member.transferLeadership() {
      wait(Self.transferTime) { self.drain() }
    } else {
      drain()
    }
  }

  private func drain() {
    guard phase == .transferring else { return }
    phase = .draining
    wait(Self.drainTime) { self.end() }
    member.stopServing()
  }

  private func wait(_ time: Duration, _ body: @escaping () -> Void) {
    deadline?.cancel()
    let timer = LoopTimer(loop: executor, onFire: body)
    timer.schedule(after: time)
    deadline = timer
  }

  private func end() {
    guard phase != .ended else { return }
    phase = .ended
    deadline?.cancel()
    departure?.cancel()
    timer?.cancel()
    if rejoins, signal == 0 {
      // The loop polls only once more, so it would drop a signal that is caught later.
      for source in signals { Glibc.signal(source.signal, SIG_DFL) }
    }
    member.end(signal: signal)
  }
}
