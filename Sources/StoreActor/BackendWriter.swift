public import ApusActors
public import ApusBase
import ApusScheduling
public import ApusStorage

/// A request to the thread that writes the LMDB database. Requests are handled in order.
public enum BackendInput: Sendable {
  case commit(SealedBuffer)
  /// Gives the space of removed records back to the file system.
  case defragment(id: UInt64)
  /// Runs the next time slice of the defragmentation.
  case continueDefragment
  /// Pins the store for a snapshot, including those of the `waiting` buffers that are not
  /// committed.
  case pin(id: UInt64, overrides: SnapshotOverrides, waiting: [SealedBuffer])
  /// Replaces the store by a received file.
  case install(path: String)
  case hash(id: UInt64)
  /// Gives back the space of removed values, and of a file that was replaced.
  case reclaim
  /// Runs the next time slice of `reclaim`.
  case continueReclaim
}

/// What that thread reports.
public enum BackendReport: Sendable {
  case committed(id: UInt64, index: LogIndex, took: Duration)
  case defragmented(id: UInt64, BackendError?)
  case defragmentationBegan
  case defragmentationEnded(took: Duration, BackendError?)
  case pinned(id: UInt64, Result<SnapshotSource, BackendError>)
  case installed(Result<SnapshotContents, BackendError>)
  case hashed(id: UInt64, Result<UInt32, BackendError>, took: Duration)
  /// A commit failed. If the disk or the LMDB map was full, nothing was written and it may be
  /// retried.
  case failed(BackendError)
}

/// What a ``BackendWriter`` needs from the rest of the member. Called on the writer's thread.
public protocol BackendHost: Sendable {
  /// Forwards a report to the store.
  func report(_ report: BackendReport)
  /// Sends an input to the writer after a time.
  func send(_ input: BackendInput, after pause: Duration)
}

/// The actor that writes the store's file: lazy commits, defragmentation, snapshot files.
///
/// Lives on the BACKEND thread and blocks it; nobody waits for it but callers of these operations.
public actor BackendWriter: InboxActor {
  public nonisolated let executor: any ActorExecutor
  public nonisolated let inbox: Inbox<BackendInput>
  private let backend: Backend
  /// Callers of the defragmentation under way, and of the one after it.
  private var defragmenting: [UInt64] = []
  private var defragmentNext: [UInt64] = []
  private var defragmentationStart: Instant = .zero
  /// A `continueReclaim` is on its way.
  private var reclaims = false
  private let host: any BackendHost

  public init(
    backend: Backend, inbox: Inbox<BackendInput> = makeInbox(), executor: any ActorExecutor,
    host: any BackendHost
  ) {
    self.backend = backend
    self.inbox = inbox
    self.executor = executor
    self.host = host
  }

  /// Creates the inbox separately, for actors that need it before the writer exists.
  public static func makeInbox() -> Inbox<BackendInput> {
    Inbox(name: "backend")
  }

  public func handle(_ input: BackendInput) {
    switch input {
    case .commit(let sealed): commit(sealed)
    case .defragment(let id):
      if defragmenting.isEmpty { beginDefragment([id]) } else { defragmentNext.append(id) }
    case .continueDefragment: continueDefragment()
    case .pin(let id, let overrides, let waiting):
      let result = Result { () throws(BackendError) in
        try backend.makeSnapshotSource(overrides, waiting: waiting)
      }
      host.report(.pinned(id: id, result))
    case .install(let path):
      host.report(
        .installed(
          Result { () throws(BackendError) in
            try ReceivedStore.install(path, into: backend)
          }))
      if !defragmenting.isEmpty { restartDefragment() }
    case .reclaim: if !reclaims { reclaim() }
    case .continueReclaim: reclaim()
    case .hash(let id):
      let start = Instant.now
      let result = Result { () throws(BackendError) in try backend.hashBackend() }
      host.report(.hashed(id: id, result, took: Instant.now - start))
    }
  }

  // MARK: - Defragmentation, in slices between commits

  private func beginDefragment(_ ids: [UInt64]) {
    defragmenting = ids
    defragmentationStart = Instant.now
    host.report(.defragmentationBegan)
    do throws(BackendError) {
      try backend.beginDefragment()
      inbox.send(.continueDefragment)
    } catch {
      endDefragment(error)
    }
  }

  /// An installed snapshot cancels the copy, and may itself hold compacted values. The next slice
  /// is already scheduled.
  private func restartDefragment() {
    do throws(BackendError) {
      try backend.cancelDefragment()
      try backend.beginDefragment()
    } catch {
      endDefragment(error)
    }
  }

  private func continueDefragment() {
    guard !defragmenting.isEmpty else { return }
    let started = Instant.now
    do throws(BackendError) {
      guard try backend.continueDefragment(maxBytes: Backend.gentleSliceBytes) else {
        return rest(since: started, then: .continueDefragment)
      }
      try backend.finishDefragment()
      endDefragment(nil)
    } catch {
      endDefragment(error)
    }
  }

  private func endDefragment(_ error: BackendError?) {
    for id in defragmenting { host.report(.defragmented(id: id, error)) }
    reportEnd(error)
    defragmenting = []
    guard !defragmentNext.isEmpty else { return }
    let ids = defragmentNext
    defragmentNext = []
    beginDefragment(ids)
  }

  private func reportEnd(_ error: BackendError?) {
    let took = Instant.now - defragmentationStart
    host.report(.defragmentationEnded(took: took, error))
  }

  /// Throttles maintenance I/O by pausing before the next slice, unless the defragmentation's
  /// journal of concurrent commits is using too much memory.
  private func rest(since started: Instant, then next: BackendInput) {
    let isPressed = backend.journalBytes > Limits.defragmentJournalBytes
    host.send(next, after: isPressed ? .zero : Limits.maintenance.rest(after: .now - started))
  }

  private func reclaim() {
    let started = Instant.now
    do throws(BackendError) {
      // If read views still hold a file, the store sends another `reclaim` later.
      reclaims = try backend.reclaim(maxBytes: UnlinkedFile.sliceBytes) == .goesOn
      if reclaims { rest(since: started, then: .continueReclaim) }
    } catch {
      host.report(.failed(error))
    }
  }

  private func commit(_ sealed: SealedBuffer) {
    let start = Instant.now
    do throws(BackendError) {
      try backend.commit(sealed)
      host.report(
        .committed(
          id: sealed.id, index: sealed.consistentIndex,
          took: Instant.now - start))
    } catch {
      host.report(.failed(error))
    }
  }
}
