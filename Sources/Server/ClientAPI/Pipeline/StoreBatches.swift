import ApusActors
import ApusBase
import RaftActor
import StoreActor

/// Collects what goes to the store without asking Raft: reads that need no confirmation, and
/// commands for watches.
final class StoreBatches {
  private let member: MemberView
  // Exclusivity checks are off, because most calls use these. This is safe because each access is a
  // single read, assignment or append.
  @exclusivity(unchecked) var localReads: [StoreRead] = []
  @exclusivity(unchecked) var leaseReads: [StoreRead] = []
  @exclusivity(unchecked) var watchCommands: [WatchCommand] = []
  /// Whether a read was served from local state since the last tick.
  private var hasReadLocally = false

  init(_ member: MemberView) {
    self.member = member
  }

  func flush() {
    sendReads()
    guard !watchCommands.isEmpty else { return }
    member.host.store.send(.watch(exchange(&watchCommands, with: [])))
  }

  func tick() {
    if hasReadLocally || member.storeStatus.watch.watchers > 0 { member.host.raft.send(.observed) }
    hasReadLocally = false
  }

  /// Has the store drop a read and its memory. The store ignores an ID that it does not know yet,
  /// so this must not overtake the read.
  func endRead(_ id: UInt64) {
    sendReads()
    member.host.store.send(.endRead(id: id))
  }

  private func sendReads() {
    if !localReads.isEmpty {
      member.host.store.send(.read(exchange(&localReads, with: []), atLeast: 0))
      hasReadLocally = true
    }
    if !leaseReads.isEmpty { sendReadsOfLeases() }
  }

  /// Lease reads wait until the commit index is applied, so that they reflect any lease change that
  /// another member has acknowledged to a client.
  private func sendReadsOfLeases() {
    // Avoid the cached status: while this member's store lags, no message arrives to refresh it.
    member.host.store.send(.read(leaseReads, atLeast: member.host.raftStatus.commit))
    leaseReads = []
  }
}
