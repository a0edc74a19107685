import ApusBase

/// The commit index of three to six election timeouts ago, which is nearly a request's timeout.
///
/// Unlike a distance in entries, being behind this index means the same under any load.
struct OverdueIndex: Sendable {
  private(set) var index: LogIndex = 0
  private var next: (index: LogIndex, ticksLeft: Int) = (0, 0)

  mutating func tick(commit: LogIndex, electionTicks: Int) {
    next.ticksLeft -= 1
    if next.ticksLeft <= 0 { (index, next) = (next.index, (commit, 3 * electionTicks)) }
  }
}
