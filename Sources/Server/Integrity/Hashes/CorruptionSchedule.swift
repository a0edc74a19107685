import ApusBase

/// When the leader compares data with the other members: a value machine. A period of zero turns a kind of check off.
struct CorruptionSchedule: Sendable {
  enum Check: Equatable, Sendable { case hashes, compactions }

  private let periods: [(check: Check, period: Duration)]
  private var due: [Instant]

  init(hashes: Duration, compactions: Duration, now: Instant) {
    periods = [(.hashes, hashes), (.compactions, compactions)].filter { $0.1 > .zero }
    due = periods.map { now + $0.period }
  }

  /// The check to run now, if any: one at a time. Time goes on while the member does not lead.
  mutating func tick(now: Instant, mayRun: Bool) -> Check? {
    for index in periods.indices where now >= due[index] {
      due[index] = now + periods[index].period
      if mayRun { return periods[index].check }
    }
    return nil
  }
}
