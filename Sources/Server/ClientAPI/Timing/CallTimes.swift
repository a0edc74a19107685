import ApusBase

/// How long a call has spent in each step. The server log, `apusctl doctor` and the spans show this
/// one record. Every call keeps it, so it allocates nothing and reads no clock.
struct CallTimes: Sendable {
  private(set) var current = CallStep.receive
  private var since: Instant
  private var nanoseconds = InlineArray<20, UInt64>(repeating: 0)

  init(start: Instant) { since = start }

  mutating func begin(_ step: CallStep, at now: Instant) {
    charge(current, until: now)
    current = step
  }

  /// Counts the time that is not accounted for yet towards `step`. The current step stays the same.
  mutating func charge(_ step: CallStep, until end: Instant) {
    guard end.nanoseconds > since.nanoseconds else { return }
    nanoseconds[step.rawValue] += end.nanoseconds - since.nanoseconds
    since = end
  }

  /// Divides the time since a proposal. The first stage that it has not passed gets the rest.
  mutating func charge(_ stages: RaftTimeline.Stages, until now: Instant) {
    charge(.leader, until: min(stages.appended, now))
    // The other members can commit an entry before it is on this member's disk.
    charge(.disk, until: min(stages.synced, stages.committed, now))
    charge(.quorum, until: min(stages.committed, now))
    charge(.apply, until: now)
  }

  subscript(step: CallStep) -> Duration { .nanoseconds(nanoseconds[step.rawValue]) }

  /// The steps that took any time.
  var steps: [CallStep] { CallStep.allCases.filter { nanoseconds[$0.rawValue] > 0 } }
  var longest: CallStep { steps.max { self[$0] < self[$1] } ?? current }
}

extension Call {
  @inline(__always) func begin(_ step: CallStep) { begin(step, at: pipeline.member.now) }

  func begin(_ step: CallStep, at now: Instant) {
    if proposal != nil { chargeProposal(until: now) }
    times.begin(step, at: now)
  }

  /// Counts the last tick towards `disk`, whatever the call seemed to wait for.
  func chargeTickToDisk() {
    guard times.current != .election else { return }
    let member = pipeline.member
    let start = member.now - member.settings.tickInterval
    if let stages = proposal.flatMap({ member.timeline?.stages(of: $0) }) {
      times.charge(stages, until: start)
    }
    times.charge(times.current, until: start)
    times.charge(.disk, until: member.now)
  }

  @inline(never)
  private func chargeProposal(until now: Instant) {
    guard let number = proposal.take(), let stages = pipeline.member.timeline?.stages(of: number)
    else { return }
    times.charge(stages, until: now)
  }
}
