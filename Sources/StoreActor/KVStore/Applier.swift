import ApusBase
import ApusScheduling
import ApusStorage
import RaftActor

/// Applies committed entries, and passes their effects on in the step that makes them readable.
final class Applier {
  private let store: StoreState
  private let tokens: SharedTokens
  private let watches: WatchFeed
  private let leases: LeaseKeeper
  private let space: SpaceKeeper
  private let longReads: LongReads
  private let compaction: CompactionJob
  private let output: StoreOutput
  private let quotas: SharedQuotas
  /// The effects of the current entry. It is a property so that its arrays are reused.
  @exclusivity(unchecked) private var result = ApplyOutput()

  init(
    _ store: StoreState, _ tokens: SharedTokens, _ watches: WatchFeed, _ leases: LeaseKeeper,
    _ space: SpaceKeeper, _ longReads: LongReads, _ compaction: CompactionJob, _ output: StoreOutput
  ) {
    self.store = store
    self.tokens = tokens
    self.watches = watches
    self.leases = leases
    self.space = space
    self.longReads = longReads
    self.compaction = compaction
    self.output = output
    quotas = store.settings.quotas
  }

  func apply(_ entries: [Entry]) {
    precondition(!store.isInstalling, "entries handed out while a snapshot is being installed")
    let (host, began) = (store.host, store.clock())
    var (before, flushedAt) = (began, began)
    var hints: [KeyIndex.Hint] = []
    for (position, entry) in entries.enumerated() {
      if position % Prefetch.groupSize == 0 {
        hints = Prefetch.entries(entries[position...].prefix(Prefetch.groupSize), &store.machine)
      }
      store.machine.kv.nextKey = hints.isEmpty ? nil : hints[position % Prefetch.groupSize]
      let left = space.bytesLeft
      do {
        try store.machine.apply(
          entry, now: before, hasSpace: { cost in left.map { cost < $0 } ?? true }, output: &result)
      } catch {
        host.failed("\(error)")
      }
      let (kind, failure) = (result.kind, result.failure)
      passOnEffects(of: entry)
      // Read the clock once per entry: the end of one is the beginning of the next.
      let after = store.clock()
      if let kind { host.applyTook(kind, failure == nil, after - before) }
      if after - before > store.settings.slowApply {
        host.measured(
          .slowApply(took: after - before, request: RequestText.entry(entry), failure: failure))
      }
      before = after
      if after - flushedAt >= Limits.replyDelayMax, !store.replies.isEmpty {
        flushedAt = after
        output.flush()
      }
    }
    host.applied(entries, revision: store.machine.kv.currentRevision, began: began)
    let counts = store.machine.takeCounts()
    space.count(counts)
    host.measured(.applied(counts))
  }

  @inline(never)
  private func accessChanged(by entry: Entry) {
    watches.permissionsChanged()
    if let change = AccessChange(entry, store.machine.auth) { store.host.measured(.access(change)) }
  }

  @inline(never)
  private func leaseEnded(_ lease: LeaseID, by entry: Entry) {
    leases.revoked(lease)
    guard case .request(let envelope) = try? EntryPayload(entry.data) else { return }
    let end = LeaseEnd(
      lease: lease, requestID: envelope.requestID, revision: store.machine.kv.currentRevision,
      deletions: result.effects.changes)
    store.host.measured(.leaseEnded(end))
  }

  private func passOnEffects(of entry: Entry) {
    if entry.data.count >= EntryPlaces.longBytes {
      store.buffers.noteOrigin(entry, ofLast: result.effects.changes.count)
    }
    for write in result.writes { store.buffers.apply(write) }
    if !result.writes.isEmpty {
      let changesAuth = result.writes.contains {
        $0.bucket == .auth || $0.bucket == .authUsers || $0.bucket == .authRoles
      }
      store.digests.applied(
        entry.index, leases: store.machine.lessor.digest, changesAuth: changesAuth)
      if changesAuth { accessChanged(by: entry) }
      if changesAuth || result.alarmsChanged || result.membershipChanged {
        store.hasStatusChanged = true
      }
    }
    if !result.effects.changes.isEmpty {
      watches.notify(result.effects.changes)
      if quotas.areAffected(by: result.effects.changes) {
        quotas.apply(result.effects.changes, index: store.machine.kv.index, now: store.clock())
      }
    }
    if let change = result.configurationChange {
      store.host.configurationApplied(change, entry.index)
    }
    // Tokens are known before the entry that changed them counts as applied.
    if let event = result.tokenEvent { tokens.apply(event, now: .now) }
    if result.membershipChanged { store.host.membershipChanged(store.machine.membership) }
    if result.exceedsQuota { space.quotaExceeded() }
    if let accepted = result.compacted {
      watches.compacted(to: accepted.revision)
      compaction.begin(accepted)
    }
    if result.waitsForCompaction, let reply = result.reply.take() {
      compaction.replyWhenFinished(reply.encoded)
    }
    if !result.changedLeases.isEmpty { leases.share(result.changedLeases) }
    if let revoked = result.revokedLease { leaseEnded(revoked, by: entry) }
    if !result.clearedCheckpoints.isEmpty { leases.checkpointsCleared(result.clearedCheckpoints) }
    if let deferred = result.deferred { longReads.answerLater(deferred) }
    store.appliedCost += max(entry.data.count, Limits.operationCost)
    result.reply.take()?.encode(into: &store.replies)
    leases.applied(term: entry.term)
    result.removeAll()
  }
}
