// A call with one request, and its attempts.

import ApusActors
import ApusBase
import ApusHTTP

/// A call with one request and one or more responses. It repeats failed attempts and enforces the
/// deadline. Loop thread only, checked; hence the unchecked conformance.
///
/// A stream is not repeated after its first response, because its parts belong together.
final class CallOperation: StreamingOperation, @unchecked Sendable {
  typealias Outcome = Result<[UInt8], EtcdClientError>

  private let pool: ChannelPool
  private let request: CallRequest
  private let onMessage: (CallOperation, UnsafeRawBufferPointer) -> Void
  private var completion: ((EtcdClientError?) -> Void)?
  private var operationID: UInt64 = 0
  private var retries = RetryPolicy()
  private var logins = 0
  private var isRepeatable = true
  private var attempt: CallAttempt?
  private var avoided: MemberLink?
  private var deadlineTimer: LoopTimer?
  private var retryTimer: LoopTimer?
  private var attemptTimer: LoopTimer?

  init(
    pool: ChannelPool, request: CallRequest,
    onMessage: @escaping (CallOperation, UnsafeRawBufferPointer) -> Void,
    completion: @escaping (EtcdClientError?) -> Void
  ) {
    self.pool = pool
    self.request = request
    self.onMessage = onMessage
    self.completion = completion
  }

  /// A call with one response.
  convenience init(
    pool: ChannelPool, unary request: CallRequest, avoiding member: MemberLink? = nil,
    completion: @escaping (Outcome) -> Void
  ) {
    var response: [UInt8]?
    self.init(pool: pool, request: request, onMessage: { response = Array($1) }) { error in
      if error == nil, let response { return completion(.success(response)) }
      completion(.failure(error ?? EtcdClientError(.internal, "the response has no message")))
    }
    avoided = member
  }

  /// The member that received the current attempt.
  var member: MemberLink? { attempt?.member }

  func begin() {
    operationID = pool.add(self)
    deadlineTimer = request.deadline.map { pool.loop.timer(at: $0) { self.timeOut() } }
    startAttempt()
  }

  func cancel(_ error: EtcdClientError) { finish(error) }

  func pause() { attempt?.pause() }

  func resume() { attempt?.resume() }

  private func timeOut() {
    finish(.deadlineExceeded(member == nil ? pool.connectionError(request.endpoint) : nil))
  }

  private func startAttempt() {
    if let deadline = request.deadline, deadline <= Instant.now { return timeOut() }
    let attempt = CallAttempt(
      request, pool: pool, avoiding: avoided, isMovable: retries.allowsMove(of: request),
      onMessage: { self.received($0) }, onEnd: { self.attemptEnded($0) })
    self.attempt = attempt
    if let wait = request.connectionWait {
      deadlineTimer?.cancel()
      deadlineTimer = pool.loop.timer(after: wait.timerDelay) {
        if attempt.member == nil { self.timeOut() }
      }
    }
    if let timeout = retries.attemptTimeout(of: request) {
      attemptTimer = LoopTimer(loop: pool.loop) { if attempt.member != nil { attempt.end(.moved) } }
      attemptTimer?.schedule(after: timeout, every: timeout)
    }
    attempt.start()
  }

  private func received(_ bytes: UnsafeRawBufferPointer) {
    if request.method.isStream {
      isRepeatable = false
      attempt?.pin()
    }
    onMessage(self, bytes)
  }

  private func attemptEnded(_ status: GRPCStatus) {
    attemptTimer.take()?.cancel()
    guard !status.isOK else { return finish(nil) }
    guard isRepeatable, let delay = retryDelay(after: status) else {
      return finish(EtcdClientError(status, details: attempt?.details))
    }
    avoided = attempt.take()?.member
    // Even without a delay, the next attempt must not start within the session's callback.
    retryTimer = pool.loop.timer(after: delay) { self.startAttempt() }
  }

  private func retryDelay(after status: GRPCStatus) -> Duration? {
    if TokenSource.isRefusal(status.message) {
      logins += 1
      return logins <= TokenSource.loginsMax && pool.tokens.discard(attempt?.token) ? .zero : nil
    }
    let endpoints = request.endpoint == nil ? pool.members.count : 1
    return retries.delay(after: status, of: request, endpoints: endpoints)
  }

  private func finish(_ error: EtcdClientError?) {
    pool.loop.preconditionOnLoop()
    guard let completion = completion.take() else { return }
    deadlineTimer.take()?.cancel()
    retryTimer.take()?.cancel()
    attemptTimer.take()?.cancel()
    attempt.take()?.cancel()
    pool.remove(operationID)
    completion(error)
  }
}
