// A watch that outlives its connections.

import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import Logging
import SwiftProtobuf

/// Where a watch has to go on after a reconnect. A pure value.
struct WatchCursor {
  /// The first revision not delivered yet; 0 if nothing is known.
  private(set) var nextRevision: Int64

  init(startRevision: Int64) {
    nextRevision = startRevision
  }

  /// Sets the start of a watch that has none yet.
  mutating func observe(currentRevision: Int64) {
    if nextRevision == 0 { nextRevision = currentRevision + 1 }
  }

  /// Takes note of a response that the reader will get, or of the creation.
  mutating func observe(_ response: Etcdserverpb_WatchResponse) {
    if let last = response.events.last {
      // Catching up, the header runs ahead of what has been delivered.
      nextRevision = max(nextRevision, last.kv.modRevision + 1)
    } else if response.created {
      observe(currentRevision: response.header.revision)
    } else if !response.canceled {
      nextRevision = max(nextRevision, response.header.revision + 1)
    }
  }
}

/// One watcher on a stream of its own. Loop thread only, checked; hence the unchecked conformance.
final class WatchOperation: StreamingOperation, @unchecked Sendable {
  private static let reopenDelay: Duration = .milliseconds(100)
  /// How long a watch that requires a leader looks for a member that has one. An election takes
  /// up to 2 s by default, and may have to be repeated.
  private static let leaderSearchTime: Duration = .seconds(5)

  private let pool: ChannelPool
  private let request: Etcdserverpb_WatchCreateRequest
  private let namespace: KeyNamespace
  private let requiresLeader: Bool
  private let overlaps: Bool
  private let followsRead: Bool
  private let deadline: Instant?
  private let span: CallSpan?
  private let buffer: ResponseBuffer<Etcdserverpb_WatchResponse>
  private var cursor: WatchCursor
  private var attempt: CallAttempt?
  /// The first revision that the reader needs from the current attempt.
  private var firstRevision: Int64 = 0
  /// The events of a response whose last fragment is still to come.
  private var fragments: [Mvccpb_Event] = []
  private var reopenTimer: LoopTimer?
  private var deadlineTimer: LoopTimer?
  private var startTimer: LoopTimer?
  private var revisionQuery: CallOperation?
  private var operationID: UInt64 = 0
  private var isFinished = false
  private var isCreated = false
  /// Both count since the watch was last created successfully.
  private var logins = 0
  private var leaderlessSince: Instant?

  init(
    pool: ChannelPool, request: Etcdserverpb_WatchCreateRequest, namespace: KeyNamespace,
    requiresLeader: Bool, overlaps: Bool, followsRead: Bool, deadline: Instant?, span: CallSpan?,
    buffer: ResponseBuffer<Etcdserverpb_WatchResponse>
  ) {
    self.pool = pool
    self.request = namespace.apply(to: request)
    self.namespace = namespace
    self.requiresLeader = requiresLeader
    self.overlaps = overlaps
    self.followsRead = followsRead
    self.deadline = deadline
    self.span = span
    self.buffer = buffer
    cursor = WatchCursor(startRevision: max(request.startRevision, 0))
  }

  func begin() {
    operationID = pool.add(self)
    deadlineTimer = deadline.map { pool.loop.timer(at: $0) { self.finish(.deadlineExceeded()) } }
    if request.startRevision == 0, pool.hasSeveralEndpoints {
      startTimer = pool.loop.timer(after: Self.reopenDelay) { self.queryStartRevision() }
    }
    open(avoiding: nil)
  }

  func cancel(_ error: EtcdClientError) { finish(error) }

  func resume() { attempt?.resume() }

  /// Asks for a progress response. The request is lost if the watch is not created at the moment.
  func requestProgress() {
    guard isCreated else { return }
    attempt?.send(Etcdserverpb_WatchRequest.with { $0.progressRequest = .init() }.payload)
  }

  private func open(avoiding member: MemberLink?) {
    firstRevision = cursor.nextRevision
    fragments = []
    var create = request
    // A negative start revision is sent as it is, so that the server refuses it.
    if firstRevision > 0 { create.startRevision = max(firstRevision - (overlaps ? 1 : 0), 1) }
    var call = CallRequest(
      .watch, Etcdserverpb_WatchRequest.with { $0.createRequest = create }.payload)
    call.requiresLeader = requiresLeader
    call.span = span
    let attempt = CallAttempt(
      call, pool: pool, avoiding: member, isMovable: true, onMessage: { self.received($0) },
      onEnd: { self.attemptEnded($0) })
    self.attempt = attempt
    attempt.start()
  }

  /// A watch without a start revision begins when a member creates it. If that member hangs, the
  /// changes until the watch is moved would be missed, so another member is asked for the revision.
  private func queryStartRevision() {
    guard cursor.nextRevision == 0 else { return }
    queryRevision(avoiding: attempt?.member) { current in
      if let current { self.cursor.observe(currentRevision: current) }
    }
  }

  /// A member that lacks a revision which the reader has seen may only lag. A linearizable read tells.
  /// If that fails, the reader had better read again too.
  private func checkForRestore(seen: Int64) {
    queryRevision(isPersistent: true) { current in
      if current ?? 0 < seen {
        self.finish(EtcdClientError(.outOfRange, EtcdError.futureRevision.message))
      }
    }
  }

  /// - Parameter use: gets nil if the read fails, and is not called if it is cancelled.
  private func queryRevision(
    avoiding member: MemberLink? = nil, isPersistent: Bool = false,
    then use: @escaping (Int64?) -> Void
  ) {
    var query = CallRequest(.range, Etcdserverpb_RangeRequest(counting: request.key).payload)
    query.isPersistent = isPersistent
    let operation = CallOperation(pool: pool, unary: query, avoiding: member) { outcome in
      if case .failure(.cancelled) = outcome { return }
      use((try? Etcdserverpb_RangeResponse(serializedBytes: outcome.get()))?.header.revision)
    }
    revisionQuery?.cancel(.cancelled)
    revisionQuery = operation
    operation.begin()
  }

  private func received(_ bytes: UnsafeRawBufferPointer) {
    guard
      var response = try? Etcdserverpb_WatchResponse(serializedBytes: RawSpan(_unsafeBytes: bytes))
    else { return finish(EtcdClientError(.internal, "a watch response cannot be decoded")) }
    if response.created, response.canceled,
      reopensWithNewToken(response.cancelReason.text(behind: " desc = "))
    {
      return
    }
    guard response.events.isEmpty || complete(&response) else { return }
    if !response.canceled { cursor.observe(response) }
    if response.created, !response.canceled {
      isCreated = true
      logins = 0
      leaderlessSince = nil
      let seen = firstRevision - 1
      if followsRead, response.header.revision < seen { checkForRestore(seen: seen) }
      return
    }
    if !buffer.push(namespace.strip(response)) { attempt?.pause() }
    if response.canceled { finish(nil) }
  }

  /// Joins fragments and removes the overlap, so that the reader gets each revision whole and once.
  ///
  /// - Returns: false if no event is left to deliver now.
  private func complete(_ response: inout Etcdserverpb_WatchResponse) -> Bool {
    if response.fragment {
      fragments += response.events
      return false
    }
    if !fragments.isEmpty { response.events = exchange(&fragments, with: []) + response.events }
    if overlaps { response.events.removeAll { $0.kv.modRevision < firstRevision } }
    return !response.events.isEmpty
  }

  private func reopensWithNewToken(_ message: String) -> Bool {
    // etcd 3.4 and 3.5.1 refuse a watch with an expired token as "permission denied".
    let mayBeExpired = logins == 0 && message == EtcdError.permissionDenied.message
    guard mayBeExpired || TokenSource.isRefusal(message), logins < TokenSource.loginsMax,
      pool.tokens.discard(attempt?.token)
    else { return false }
    logins += 1
    reopen(after: .zero, avoiding: nil)
    return true
  }

  private func attemptEnded(_ status: GRPCStatus) {
    if reopensWithNewToken(status.message) { return }
    guard continues(after: status) else { return finish(EtcdClientError(status)) }
    pool.configuration.logger.info(
      "watch interrupted; resuming",
      metadata: ["revision": "\(cursor.nextRevision)", "error": "\(status.message)"])
    reopen(after: status == .moved ? .zero : Self.reopenDelay, avoiding: attempt?.member)
  }

  private func continues(after status: GRPCStatus) -> Bool {
    switch status.message {
    case EtcdError.learnerUnsupported.message where pool.hasSeveralEndpoints: return true
    case EtcdError.noLeader.message:
      let since = leaderlessSince ?? Instant.now
      leaderlessSince = since
      return pool.hasSeveralEndpoints && Instant.now - since < Self.leaderSearchTime
    default: return status.code == .unavailable || status.code == .internal
    }
  }

  private func reopen(after delay: Duration, avoiding member: MemberLink?) {
    attempt.take()?.cancel()
    isCreated = false
    reopenTimer = pool.loop.timer(after: delay) { self.open(avoiding: member) }
  }

  private func finish(_ error: EtcdClientError?) {
    pool.loop.preconditionOnLoop()
    guard !isFinished else { return }
    isFinished = true
    buffer.finish(error)
    reopenTimer.take()?.cancel()
    deadlineTimer.take()?.cancel()
    startTimer.take()?.cancel()
    revisionQuery.take()?.cancel(.cancelled)
    attempt.take()?.cancel()
    pool.remove(operationID)
  }
}

extension String {
  /// What stands behind the first `mark`; all of it if there is none.
  func text(behind mark: String) -> String {
    var rest = self[...]
    while !rest.isEmpty {
      if rest.hasPrefix(mark) { return String(rest.dropFirst(mark.count)) }
      rest = rest.dropFirst()
    }
    return self
  }
}
