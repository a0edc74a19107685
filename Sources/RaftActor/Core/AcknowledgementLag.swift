import ApusBase

/// How many ticks a member has recently needed to acknowledge the leader's entries.
///
/// That includes its sync and the round trip, and is known for etcd members too. A peak fades by one
/// tick per tick, because an idle cluster has no newer measurement to replace it.
struct AcknowledgementLag: Sendable {
  private(set) var ticks = 0
  private var awaited: (index: LogIndex, ticks: Int) = (0, 0)

  mutating func tick(match: LogIndex, lastIndex: LogIndex, ticksMax: Int) {
    if match >= awaited.index { awaited = (lastIndex, 0) } else { awaited.ticks += 1 }
    ticks = min(max(awaited.ticks, ticks - 1), ticksMax)
  }
}
