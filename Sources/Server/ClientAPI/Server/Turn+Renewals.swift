import ApusActors
import ApusBase
import ApusObservability
import RaftActor
import StoreActor

/// The lease keepalives that are waiting for the store.
///
/// A keepalive waits until committed entries are applied, because they may grant or revoke its
/// lease. But a long write, a backlog or a slow disk must not let leases expire. So after a whole
/// tick it is answered from ``SharedLeases``. After one slow keepalive, later ones bypass the store
/// until it has caught up. etcd 3.7 renews a known lease at once (`LeaseRenew` in v3_server.go).
struct OpenRenewals {
  fileprivate let slowAfter: Duration
  /// The keepalives sent to the store since the last tick, and before it. Most are already
  /// answered.
  fileprivate var recent: [StoreRead] = []
  fileprivate var older: [StoreRead] = []
  fileprivate var isStoreHeldUp = false
  /// The keepalives of this loop iteration that bypass the store. Answering them immediately would
  /// recurse, because each response starts the next keepalive of its stream.
  fileprivate var unsent = FirstInFirstOut<(read: StoreRead, freshness: Freshness)>()

  init(tickInterval: Duration) { slowAfter = tickInterval / 10 }

  var hasUnsent: Bool { unsent.count > 0 }
}

extension Turn {
  /// - Parameter kind: a keepalive, or the permission check for one.
  func askForRenewal(
    _ kind: StoreRead.Kind, _ freshness: Freshness, caller: AuthCaller?,
    then step: @escaping (StoreReply.Outcome) -> Void
  ) {
    let slowAt = now + renewals.slowAfter
    let waiter = Waiter.step(nil) { outcome in
      // The renewals that follow a slow one would wait as long.
      if self.now > slowAt, self.settings.renewsWithoutStore { self.noteHeldUpStore() }
      step(outcome)
    }
    let read = begin(kind, freshness, caller: caller, waiter, isLimited: true)
    if renewals.isStoreHeldUp {
      renewals.unsent.append((read, freshness))
    } else {
      sendRenewal(read, freshness)
    }
  }

  private func sendRenewal(_ read: StoreRead, _ freshness: Freshness) {
    send(read, freshness)
    if settings.renewsWithoutStore { renewals.recent.append(read) }
  }

  func answerUnsentRenewals() {
    while let (read, freshness) = renewals.unsent.popFirst() {
      if !answerWithoutStore(read) {
        sendRenewal(read, freshness)
      } else if case .leaseKeepAlive = read.kind {
        // The store counts only the keepalives that it receives, so count this one here.
        metrics.lease.renewed.increment()
      }
    }
  }

  /// Answers the keepalives that have waited for a whole tick. Called on each tick.
  func answerOverdueRenewals() {
    let overdue = renewals.older.filter { waiting[$0.id] != nil }
    (renewals.older, renewals.recent) = (renewals.recent, [])
    for read in overdue {
      if !answerWithoutStore(read) { renewals.older.append(read) }
    }
  }

  private func noteHeldUpStore() {
    guard !renewals.isStoreHeldUp else { return }
    renewals.isStoreHeldUp = true
    let caughtUp = Waiter.step(nil) { _ in self.renewals.isStoreHeldUp = false }
    let read = begin(.nothing, .local, caller: nil, caughtUp, isLimited: false)
    store.send(.read([read], atLeast: host.raftStatus.commit))
  }

  private func answerWithoutStore(_ read: StoreRead) -> Bool {
    guard let message = messageWithoutStore(for: read) else { return false }
    // This must come first, because the response starts the next keepalive of its stream.
    noteHeldUpStore()
    answer(StoreReply(id: read.id, outcome: .message(message)))
    return true
  }

  private func messageWithoutStore(for read: StoreRead) -> Bytes? {
    switch read.kind {
    case .leaseAccess(let lease, let access):
      return isAllowed(read.caller, access, to: lease) ? [] : nil
    case .leaseKeepAlive(let lease):
      let raft = host.raftStatus
      guard raft.role == .leader, leaseFreshness == .leases,
        isAllowed(read.caller, .write, to: lease),
        let ttl = host.leases.renew(lease, term: raft.term)
      else { return nil }
      return encoder(term: raft.term).renewal(of: lease, ttl: ttl, revision: storeStatus.revision)
    default: return nil
    }
  }

  private func isAllowed(_ caller: AuthCaller?, _ access: AuthState.Access, to lease: LeaseID)
    -> Bool
  {
    caller.map { host.leases.allows($0, access, to: lease, host.storeStatus.auth) } ?? true
  }
}
