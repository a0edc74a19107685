import ApusBase
import ApusScheduling
import RaftActor

/// Whether the store has fallen so far behind what is committed that writes are refused, as in etcd.
///
/// etcd looks at the moment: 5,000 entries between commit and apply. Here entries are committed and
/// applied in batches, and with ten thousand clients one batch is more than that, though it is applied
/// within milliseconds. So only a lag counts that lasts.
struct ApplyLag {
  private var sampledAt: Instant?
  private var committed: LogIndex = 0
  private var lasts = false

  mutating func tick(now: Instant, commit: LogIndex, applied: LogIndex) {
    if let sampledAt, now < sampledAt + Limits.applyLagPatience { return }
    lasts = applied < committed
    sampledAt = now
    committed = commit
  }

  func refuses(commit: LogIndex, applied: LogIndex) -> Bool {
    lasts && commit > applied + Limits.applyLagEntriesMax
  }
}
