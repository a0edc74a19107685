import ApusActors
import ApusBase
import ApusScheduling
import ApusStorage
import RaftActor

/// Decides when the write buffer is sent to the BACKEND thread, and tracks it until LMDB has
/// committed it.
final class Committer {
  private static let retryTicks = 10
  private static let warningTicks = 100
  /// The interval between commits if entries have changed nothing but the applied index.
  private static let idleTicks = 50

  private let store: StoreState
  /// Sealed buffers whose commit has not been reported yet, oldest first.
  private(set) var pending: [SealedBuffer] = []
  /// Replies to send once their buffer is committed.
  private var heldReplies: [(buffer: UInt64, reply: StoreReply)] = []
  private var sealedIndex: LogIndex
  private var sealedAtTick = 0
  private var retryAtTick: Int?
  private var warningAtTick = 0
  /// Whether the last commit failed. Backpressure is then off, because on a full disk the writes
  /// that free space must still be applied.
  private var hasFailed = false
  /// For how many ticks the oldest pending commit has been running.
  private(set) var waitTicks = 0

  init(_ store: StoreState) {
    self.store = store
    sealedIndex = store.machine.applied
  }

  var isBufferFull: Bool {
    !pending.isEmpty && !hasFailed
      && store.buffers.pendingBytes > store.settings.memory.unstoredBytesMax
  }

  // MARK: - Sealing

  func finishBatch() {
    if store.buffers.pendingBytes > Limits.commitBytes
      || store.machine.applied >= sealedIndex + store.settings.commitEntries
    {
      sealUnlessBehind()
    }
  }

  func tick() {
    waitTicks = pending.isEmpty || hasFailed ? 0 : waitTicks + 1
    if let due = retryAtTick, store.ticks >= due { retryFailedCommits() }
    let isEarly = pending.isEmpty && store.buffers.pendingBytes > Limits.earlyCommitBytes
    // Until its first commit, a store whose WAL is not mounted looks as if no member had run on it.
    let interval = store.settings.commitTicks / (sealedIndex == 0 ? 4 : 1)
    if isEarly || store.ticks >= sealedAtTick + interval { sealUnlessBehind() }
  }

  func sealIfChanged() {
    if store.machine.applied > sealedIndex || !store.buffers.isActiveEmpty { seal() }
  }

  func seal() {
    // The snapshot that is being installed is newer than the buffered changes, and includes them.
    guard !store.isInstalling else { return }
    store.buffers.put(.meta, BackendKey.lineage, store.machine.lineage.encoded)
    let sealed = store.buffers.seal(
      consistentIndex: store.machine.applied, term: store.machine.appliedTerm)
    sealedIndex = store.machine.applied
    sealedAtTick = store.ticks
    pending.append(sealed)
    store.gate.send(.commit(sealed))
  }

  private func sealUnlessBehind() {
    let isDue =
      !store.buffers.isActiveEmpty
      || (store.machine.applied > sealedIndex && store.ticks > sealedAtTick + Self.idleTicks)
    if isDue, pending.count < Limits.commitsInFlight { seal() }
  }

  // MARK: - Outcomes

  /// Sends the replies once all sealed buffers are committed.
  func replyWhenCommitted(_ replies: [StoreReply]) {
    guard let last = pending.last?.id else { return store.replies += replies }
    heldReplies += replies.map { (last, $0) }
  }

  /// - Returns: false if the commit went to a file that a snapshot is replacing.
  func committed(through id: UInt64) -> Bool {
    pending.removeAll { $0.id <= id }
    (hasFailed, waitTicks) = (false, 0)
    store.lacksDiskSpace = false
    guard !store.isInstalling else { return false }
    do throws(BackendError) {
      try store.buffers.didCommit(through: id)
    } catch {
      store.stop(after: error)
    }
    if !heldReplies.isEmpty {
      store.replies += heldReplies.filter { $0.buffer <= id }.map(\.reply)
      heldReplies.removeAll { $0.buffer <= id }
    }
    return true
  }

  /// Schedules a retry if the error is transient, or if the disk is full, because reads can still
  /// be served. Any other error stops the store.
  func failed(_ error: BackendError) {
    switch error {
    case .diskFull where store.role.role != .leader, .mapFull where !store.isVoter:
      store.lacksDiskSpace = !pending.isEmpty
      waitForSpace(error)
    case .diskFull:
      store.lacksDiskSpace = !pending.isEmpty
      store.host.diskFull(store.hasOwnSpaceAlarm, "\(error)")
    case .mapFull:
      // Like the quota, the map limits the size of the data, which another leader would not change.
      store.lacksDiskSpace = !pending.isEmpty
      store.host.raiseNoSpace(store.hasOwnSpaceAlarm)
    case _ where error.mayPass: break
    default: store.stop(after: error)
    }
    hasFailed = true
    retryAtTick = store.ticks + Self.retryTicks
  }

  func retryFailedCommits() {
    guard retryAtTick != nil else { return }
    retryAtTick = nil
    for sealed in pending { store.gate.send(.commit(sealed)) }
  }

  /// A snapshot has replaced the file, and it contains all that was waiting for a commit.
  func storeReplaced() {
    pending = []
    store.replies += heldReplies.map(\.reply)
    heldReplies = []
  }

  /// A follower with a full disk buffers changes in memory, up to a limit, so that it does not stop
  /// the whole cluster's writes. Only a leader raises the NOSPACE alarm for its full disk.
  private func waitForSpace(_ error: BackendError) {
    let bytes = store.buffers.pendingBytes
    guard bytes < Limits.unstoredBytesMax else {
      store.host.failed(
        "\(error), and \(bytes >> 20) MB of changes wait for room there. The member ends; the others go "
          + "on. Free space and start it again")
    }
    if store.ticks >= warningAtTick {
      store.host.measured(.diskFull(waiting: bytes))
      warningAtTick = store.ticks + Self.warningTicks
    }
  }
}
