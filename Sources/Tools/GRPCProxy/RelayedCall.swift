import ApusActors
import ApusBase
import ApusHTTP
import ApusObservability
import ApusScheduling
import EtcdAPI
import EtcdClient
import SwiftProtobuf

/// One call of a client, and the call to a member that carries it. Loop thread only.
///
/// Each side is read only as fast as the other takes the messages. Nothing is shared with other
/// calls, so the member sees the client's own token, deadline and cancellation.
final class RelayedCall {
  let rpc: ServerCall
  let method: EtcdMethod
  /// This call's part of what its connection may upload at once.
  var uploadBytes = 0
  private(set) var isOver = false
  private let connection: ProxyConnection
  private let counters: GRPCMetrics.Method?
  private var upstream: TransportCall?
  /// The first request, for another attempt. A second request or a response rules that out.
  private var request: [UInt8]?
  private var isRepeatable = true
  private var attempts = 0
  /// Accounts for the requests that are held here or wait for the member.
  private var permit: Permit
  private var flow: ResponseFlow?
  /// Set for the streams that the proxy resumes.
  private let replay: (any StreamReplay)?
  /// The members that have refused to continue such a stream since it last worked.
  private var refusals = 0
  /// Must end before such a stream is resumed again. See ``ReplayVerdict/behind(read:)``.
  private var catchUpRead: Bytes?
  private var refreshTimer: LoopTimer?

  private var proxy: Proxy { connection.proxy }
  private var registry: ProxyRegistry? { method == .memberList ? proxy.registry : nil }

  /// The proxy or the client resumes these streams, whereas a download would have to begin again.
  private var isResumable: Bool {
    replay != nil || method == .other && rpc.path == "/v3electionpb.Election/Observe"
  }

  /// The client's call keeps this alive until it is over.
  init(_ rpc: ServerCall, on connection: ProxyConnection) {
    self.rpc = rpc
    self.connection = connection
    method = EtcdMethod(rawValue: rpc.route) ?? .other
    counters = connection.proxy.callMetrics.method(path: rpc.path)
    permit = Permit(of: connection.proxy.memory.requests)
    switch method {
    case .watch: replay = WatchReplay()
    case .leaseKeepAlive: replay = RenewalReplay()
    default: replay = nil
    }
    isRepeatable = replay == nil
    counters?.started.increment()
    rpc.userData = self
  }

  /// Returns false if the call has to wait for a connection to a member.
  func start() -> Bool {
    let now = Instant.now
    expire(now: now)
    guard !isOver else { return true }
    if let catchUpRead { return awaitMember(with: catchUpRead, now: now) }
    if registry == nil {
      guard let call = connection.link.startCall(method, metadata: metadata(now: now)) else {
        return false
      }
      begin(call)
    }
    rpc.resumeReceiving()
    return true
  }

  /// Ends the call if its deadline has passed. Once it has started, its member does that.
  func expire(now: Instant) {
    guard let deadline = rpc.deadline, deadline <= now else { return }
    finish(GRPCStatus(.deadlineExceeded, "context deadline exceeded"))
  }

  func finish(_ status: GRPCStatus) {
    guard !exchange(&isOver, with: true) else { return }
    upstream.take()?.cancel()
    flow.take()?.end()
    refreshTimer.take()?.cancel()
    dropRequest()
    counters?.handled(code: status.code.rawValue)
    rpc.finish(status)
    rpc.userData = nil
    connection.ended(self)
  }

  private func metadata(now: Instant) -> [HTTPField] {
    var fields = connection.metadata(of: rpc)
    if method == .other { fields.insert(HTTPField(":path", rpc.path), at: 0) }
    if let deadline = rpc.deadline {
      let left = GRPCTimeout.format(nanoseconds: deadline.nanoseconds - now.nanoseconds)
      fields.append(HTTPField("grpc-timeout", left))
    }
    return fields
  }

  private func begin(_ call: TransportCall) {
    upstream = call
    attempts += 1
    call.isMovable = method.isSafe || isResumable
    call.isUnbounded = rpc.deadline == nil && replay == nil
    call.onMessage = { self.memberSent($0) }
    call.onEnd = { self.memberFinished($0) }
    call.takePieces { self.memberSent(piece: $0, of: $1) }
    let isRewritten = !rpc.takesPieces || proxy.namespace != nil
    flow = ResponseFlow(
      call, on: connection, need: isRewritten ? .toRewrite : replay == nil ? .never : .toMove,
      isLasting: isResumable)
    if let replay { resume(replay, on: call) }
    if let request { call.send(request) }
    if rpc.isHalfClosed { call.halfClose() }
  }

  private func resume(_ replay: any StreamReplay, on call: TransportCall) {
    let move = StreamMove(replay, link: connection.link, metadata: connection.metadata(of: rpc))
    call.onMoveWanted = { [self] in
      move.consider(call) { replay.canMove && self.flow?.isWithinResponse != true }
    }
    // A member ends a stream that needs a leader even if it has no request yet.
    call.sendHeaders()
    for request in replay.start(atApus: connection.link.isAtApus) { call.send(request) }
    flow?.noteUnread(rpc.queuedBytes)
    guard method == .watch else { return }
    refreshTimer?.cancel()
    refreshTimer = LoopTimer(loop: proxy.loop) { [rpc] in
      if !rpc.isHalfClosed, let request = replay.refresh() { call.send(request) }
    }
    refreshTimer?.schedule(after: ProxyLimits.refreshInterval, every: ProxyLimits.refreshInterval)
  }

  private func dropRequest() {
    isRepeatable = false
    request = nil
    permit.resize(to: 0)
  }

  // MARK: Requests

  func clientSent(_ bytes: UnsafeRawBufferPointer) {
    counters?.messagesReceived.increment()
    if let registry {
      counters?.messagesSent.increment()
      rpc.send(message: registry.memberList)
      return finish(.ok)
    }
    guard let upstream, var message = translate(bytes, with: CallNamespace.request) else { return }
    if let replay { message = replay.sending(message) }
    if request != nil { dropRequest() }
    if isRepeatable { request = message }
    let keptBytes = request?.count ?? replay?.byteCount ?? 0
    guard permit.tryResize(to: upstream.unsentBytes + message.count + keptBytes) else {
      return finish(
        GRPCStatus(.resourceExhausted, "apus: the proxy holds too many requests; retry later"))
    }
    upstream.send(message)
    // A unary call is not paused, so that its end follows its request at once.
    guard !isRepeatable, upstream.unsentBytes > ProxyLimits.streamUnsentBytes else { return }
    rpc.pauseReceiving()
    upstream.whenSent { [self] in
      permit.resize(to: replay?.byteCount ?? 0)
      rpc.resumeReceiving()
      connection.touch()
    }
  }

  func clientFinished() {
    guard let upstream else { return finish(GRPCStatus(.internal, "the call has no request")) }
    upstream.halfClose()
  }

  /// Returns nil, and ends the call, if the namespace cannot be applied.
  private func translate(
    _ bytes: UnsafeRawBufferPointer,
    with change: (CallNamespace) -> ([UInt8], EtcdMethod) throws -> [UInt8]
  ) -> [UInt8]? {
    guard let namespace = proxy.namespace else { return Array(bytes) }
    do { return try change(namespace)(Array(bytes), method) } catch {
      finish(GRPCStatus(.internal, "apus: the proxy cannot decode the message: \(error)"))
      return nil
    }
  }

  // MARK: Responses

  private func memberSent(_ bytes: UnsafeRawBufferPointer) {
    flow?.noteArrival(of: bytes.count)
    relay(bytes)
  }

  private func relay(_ bytes: UnsafeRawBufferPointer) {
    if let replay {
      replay.scan(bytes)
      let verdict = replay.endResponse()
      if verdict == .refused { return memberRefused(bytes) }
      if case .behind(let read) = verdict { return memberIsBehind(read) }
      if !replay.isStarting { (attempts, refusals) = (0, 0) }
      if verdict == .drop { return }
    }
    guard let message = translate(bytes, with: CallNamespace.response) else { return }
    counters?.messagesSent.increment()
    rpc.send(message: message)
    didQueueResponse()
  }

  private func memberSent(piece: UnsafeRawBufferPointer, of byteCount: Int?) {
    guard let flow else { return }
    if flow.collects(piece, of: byteCount) {
      flow.takeComplete()?.withUnsafeBytes(relay)
      return
    }
    replay?.scan(piece)
    // Only events are this large, and those are always relayed.
    if flow.outstandingBytes == 0 { _ = replay?.endResponse() }
    if byteCount != nil { counters?.messagesSent.increment() }
    rpc.send(pieces: piece.isEmpty ? [] : [Array(piece)], announcing: byteCount)
    didQueueResponse()
  }

  private func didQueueResponse() {
    if isRepeatable { dropRequest() }
    upstream?.isMovable = isResumable
    // Other calls, such as health checks, succeed with any token, or do not extend its life.
    if [.range, .put, .deleteRange, .txn, .leaseKeepAlive].contains(method),
      let token = rpc.metadata("token") ?? rpc.metadata("authorization")
    {
      proxy.tokens.noteUse(of: token, with: proxy.client)
    }
    flow?.noteUnread(rpc.queuedBytes)
    connection.touch()
  }

  func clientHasRead() { flow?.clientHasRead() }

  // MARK: Failures

  /// The stream fails as a whole, because many clients ignore the cancellation of one watcher.
  private static func cannotResume(_ reason: String) -> GRPCStatus {
    GRPCStatus(.unavailable, "apus: the proxy cannot resume the watch; create it again: \(reason)")
  }

  private func memberRefused(_ bytes: UnsafeRawBufferPointer) {
    let reason =
      (try? Etcdserverpb_WatchResponse(serializedBytes: Array(bytes)))?.cancelReason ?? ""
    upstream?.cancel()
    memberFinished(
      Self.cannotResume(reason.isEmpty ? "the cluster was replaced" : reason), isRefusal: true)
  }

  private func memberIsBehind(_ read: Bytes) {
    upstream.take()?.cancel()
    flow.take()?.end()
    catchUpRead = read
    connection.postpone(self)
  }

  private func awaitMember(with read: Bytes, now: Instant) -> Bool {
    guard let call = connection.link.startCall(.range, metadata: metadata(now: now)) else {
      return false
    }
    (upstream, catchUpRead) = (call, nil)
    call.isMovable = true
    call.onEnd = { [self] status in
      upstream = nil
      guard status.message == EtcdError.futureRevision.message else { return resumeSoon() }
      finish(Self.cannotResume("the revision has gone back"))
    }
    call.send(read)
    call.halfClose()
    return true
  }

  private func memberFinished(_ status: GRPCStatus, isRefusal: Bool = false) {
    guard let call = upstream.take(), !status.isOK else { return finish(status) }
    let isLost = call.hasLostMember || replay != nil && status.message == EtcdError.stopped.message
    // gRPC reports a status in the middle of a message as an internal error. A lost connection is
    // what the client would have seen without the proxy, and what makes it retry.
    if flow?.isWithinResponse == true { return isLost ? connection.abandon() : finish(status) }
    flow.take()?.end()
    let isRejected =
      isRefusal
      || [EtcdError.noLeader, .learnerUnsupported].contains { $0.message == status.message }
    if isRejected || status == .refused { connection.link.leaveMember(of: call) }
    let members = connection.link.memberCount
    if let replay {
      if isRejected { refusals += 1 }
      let mayResume = isRejected ? refusals < members : isLost || status == .refused
      return mayResume && replay.canMove ? resumeSoon() : finish(status)
    }
    let mayRepeat =
      isRejected
      // A lock may have joined its queue before its member lost the leader.
      ? attempts < members && method != .other
      : attempts <= members && (status == .refused || isLost && method.isSafe)
    if isRepeatable, mayRepeat { connection.postpone(self) } else { finish(status) }
  }

  private func resumeSoon() {
    guard attempts > 1 else { return connection.postpone(self) }
    rpc.pauseReceiving()
    LoopTimer(loop: proxy.loop) { [self] in
      if !isOver { connection.postpone(self) }
    }.schedule(after: ProxyLimits.resumeDelay)
  }
}
