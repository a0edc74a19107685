import ApusBase

/// Notices that the process stood still, so long that another member may lead by now, and remembers that
/// until the leadership is proved anew.
///
/// The first thing that runs after a pause is often the tick: that time passes normally again says
/// nothing about who leads.
struct StallGuard: Sendable {
  /// Time without a tick that means nothing.
  private let tolerance: Duration
  private var lastTick: Instant?
  /// Reads asked under a later id than this one prove the leadership.
  private var doubtedAt: UInt64?

  init(tickInterval: Duration) { tolerance = tickInterval * 3 }

  /// Time passes; `id` is a request id newer than all before.
  mutating func tick(now: Instant, id: UInt64) {
    if let lastTick, now - lastTick > tolerance { doubtedAt = id }
    lastTick = now
  }

  /// Whether what only a leader may answer needs a proof first.
  func mustProve(now: Instant) -> Bool {
    guard doubtedAt == nil, let lastTick else { return true }
    return now - lastTick > tolerance
  }

  /// A read was confirmed that was asked under `id`.
  mutating func confirmed(id: UInt64) {
    if let doubtedAt, id > doubtedAt { self.doubtedAt = nil }
  }
}
