import ApusBase
import ApusObservability
import ApusScheduling
import RaftActor
import StoreActor

/// Sets the gauges that are read from the member's state rather than counted.
final class StateGauges {
  private let pipeline: RequestPipeline
  /// This server's part of the pending proposals, at the last update.
  private var reportedWrites = 0

  init(_ pipeline: RequestPipeline) { self.pipeline = pipeline }

  func update() {
    let member = pipeline.member
    member.refreshStatus()
    let (metrics, store) = (member.metrics, member.storeStatus)
    metrics.server.hasLeader.set(member.leader != 0)
    metrics.server.term.set(member.raftStatus.term)
    metrics.server.isLeader.set(member.isLeader)
    metrics.server.isLearner.set(member.isLearner)
    metrics.server.proposalsCommitted.set(member.raftStatus.commit)
    metrics.server.proposalsApplied.set(store.applied)
    // All servers add to this gauge.
    let writes = pipeline.writes.queue.writes.count + pipeline.pending.waiting.writes
    metrics.server.proposalsPending.add(Int64(writes - exchange(&reportedWrites, with: writes)))
    let memory = member.settings.memory
    for (use, budget) in [
      ("incoming", memory.incoming), ("queued", memory.queued), ("responses", memory.responses),
      ("overflow", memory.overflow),
    ] {
      metrics.clients.setMemory(for: use, used: budget.used, limit: budget.limit)
    }
    metrics.server.authRevision.set(store.auth.revision)
    metrics.mvcc.openReadTransactions.set(store.readViews)
    metrics.setAlarms(store.alarms.map { ($0.member.hex, $0.kind.name) })
    metrics.mvcc.dbTotalSize.set(store.sizeBytes)
    metrics.mvcc.dbTotalSizeInUse.set(store.sizeInUseBytes)
    metrics.mvcc.currentRevision.set(store.revision)
    metrics.mvcc.compactRevision.set(store.compactRevision)
    metrics.mvcc.keysTotal.set(store.keyCount)
    metrics.watch.streams.set(store.watch.streams)
    metrics.watch.watchers.set(store.watch.watchers)
    metrics.watch.slowWatchers.set(store.watch.slowWatchers)
    metrics.watch.pendingEvents.set(store.watch.pendingEvents)
    metrics.watch.events.advance(to: store.watch.eventsDelivered)
  }
}
