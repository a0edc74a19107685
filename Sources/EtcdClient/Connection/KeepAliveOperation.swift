// Keeping one lease alive.

import ApusActors
import ApusBase
import EtcdAPI
import Logging
import SwiftProtobuf

/// Renews a lease every third of its TTL until it is lost. Loop thread only, checked; hence the
/// unchecked conformance.
///
/// Each renewal is a call of its own, so it goes to a healthy member with a current token. If one
/// is not answered soon, another is sent to a different member, and the first response counts.
final class KeepAliveOperation: StreamingOperation, @unchecked Sendable {
  /// These two apply until a response has told the TTL.
  private static let firstRetryInterval: Duration = .seconds(1)
  private static let firstTimeout: Duration = .seconds(5)

  private let pool: ChannelPool
  private let request: CallRequest
  private let validity: LeaseValidity?
  private let buffer: ResponseBuffer<Etcdserverpb_LeaseKeepAliveResponse>
  private var term: LeaseTerm?
  /// The renewals in flight, with the moments at which they were started.
  private var renewals: [(started: Instant, call: CallOperation)] = []
  private var renewalTimer: LoopTimer?
  private var lossTimer: LoopTimer?
  private var operationID: UInt64 = 0
  private var isFinished = false
  private var hasRoom = true

  /// - Parameter validity: of a lease that guards running code, which needs a safety margin.
  init(
    pool: ChannelPool, request: CallRequest, validity: LeaseValidity?,
    buffer: ResponseBuffer<Etcdserverpb_LeaseKeepAliveResponse>
  ) {
    self.pool = pool
    self.request = request
    self.validity = validity
    self.buffer = buffer
  }

  func begin() {
    operationID = pool.add(self)
    if let validity { begin(validity.term) } else { renew() }
  }

  func cancel(_ error: EtcdClientError) { finish(error) }

  func resume() { hasRoom = true }

  /// When the lease counts as lost unless it is renewed.
  private var deadline: Instant? { validity == nil ? term?.earliestExpiry : term?.safeUntil }

  private func begin(_ term: LeaseTerm) {
    guard validity?.extend(to: term) ?? true else { return finish(nil) }
    self.term = term
    lossTimer?.cancel()
    lossTimer = deadline.map { pool.loop.timer(at: $0) { self.finish(nil) } }
    renewalTimer?.cancel()
    renewalTimer = pool.loop.timer(at: term.renewalTime) { self.renew() }
  }

  private func renew() {
    let started = Instant.now
    renewalTimer = pool.loop.timer(after: term?.retryInterval ?? Self.firstRetryInterval) {
      self.renew()
    }
    var request = self.request
    if term == nil { request.deadline = started + Self.firstTimeout }
    let call = CallOperation(pool: pool, unary: request, avoiding: renewals.last?.call.member) {
      self.renewalEnded($0, started: started)
    }
    renewals.append((started, call))
    call.begin()
  }

  private func renewalEnded(_ outcome: CallOperation.Outcome, started: Instant) {
    guard let index = renewals.firstIndex(where: { $0.started == started }) else { return }
    renewals.remove(at: index)
    switch outcome {
    case .success(let bytes): received(bytes, started: started)
    case .failure(let error)
    where error.reason == .loginFailed || error.reason == .permissionDenied:
      finish(error)
    case .failure(let error):
      pool.configuration.logger.info(
        "lease keepalive failed; retrying", metadata: ["error": "\(error)"])
    }
  }

  private func received(_ bytes: [UInt8], started: Instant) {
    guard let response = try? Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: bytes) else {
      return finish(EtcdClientError(.internal, "a lease keepalive response cannot be decoded"))
    }
    guard response.ttl > 0 else { return finish(nil) }
    // Responses are dropped if nobody reads them, because renewals must continue.
    if hasRoom { hasRoom = buffer.push(response) }
    cancelRenewals()
    begin(LeaseTerm(requestedAt: started, seconds: response.ttl))
  }

  private func cancelRenewals() {
    let open = renewals
    renewals = []
    for renewal in open { renewal.call.cancel(.cancelled) }
  }

  private func finish(_ error: EtcdClientError?) {
    pool.loop.preconditionOnLoop()
    guard !isFinished else { return }
    isFinished = true
    validity?.end(error ?? .leaseLost)
    buffer.finish(error)
    renewalTimer.take()?.cancel()
    lossTimer.take()?.cancel()
    cancelRenewals()
    pool.remove(operationID)
  }
}
