// A lease that is kept alive, and the code that depends on it.

package import ApusBase
import EtcdAPI
import SwiftProtobuf

/// A lease that is kept alive as long as this object exists. Locks and elections are built on it.
package final class LeaseSession: Sendable {
  package let client: EtcdClient
  package let lease: Int64
  private let validity: LeaseValidity
  private let renewals: ResponseStream<Etcdserverpb_LeaseKeepAliveResponse>

  /// Grants a lease.
  ///
  /// - Parameters:
  ///   - ttl: in seconds.
  ///   - timeout: of the grant.
  package init(
    _ client: EtcdClient, ttl: Int64, timeout: CallOptions.Timeout = .never
  ) async throws(EtcdClientError) {
    let options = CallOptions(timeout: client.shared(timeout), isPersistent: true)
    var request = Etcdserverpb_LeaseGrantRequest()
    request.ttl = ttl
    var requestedAt = Instant.now
    var grant = try await client.leaseGrant(request, options)
    // The grant may have waited for a connection or an election, which would leave too little of
    // the term. That lease is left to expire, because it may have done so already.
    if Instant.now > LeaseTerm(requestedAt: requestedAt, seconds: grant.ttl).renewalTime {
      requestedAt = Instant.now
      grant = try await client.leaseGrant(request, options)
    }
    self.client = client
    lease = grant.id
    validity = LeaseValidity(LeaseTerm(requestedAt: requestedAt, seconds: grant.ttl))
    renewals = try client.keepAlive(id: grant.id, validity: validity)
  }

  /// Whether the lease was revoked, or may expire within ``margin``.
  package var isLost: Bool { validity.loss != nil }

  /// How long before its earliest expiry the lease counts as lost.
  package var margin: Duration { validity.term.margin }

  /// When the lease counts as lost unless it is renewed.
  package var safeUntil: Instant { validity.term.safeUntil }

  /// Returns when the lease is lost. Only one task may call this.
  package func waitUntilLost() async throws(EtcdClientError) {
    while try await renewals.next() != nil {}
  }

  /// Runs `body` on the caller's actor, and cancels it when the lease is lost.
  ///
  /// - Throws: the reason for the loss, whatever `body` returns or throws after it.
  package func whileHeld<Value: Sendable>(
    isolation: isolated (any Actor)? = #isolation, _ body: () async throws -> Value
  ) async throws -> Value {
    if let loss = validity.loss { throw loss }
    let result = await withoutActuallyEscaping(body) { body in
      let task = BorrowedClosure(body).start(on: isolation)
      // The loop cancels the task directly, because `body` may keep its actor busy.
      validity.onLoss { task.cancel() }
      return await withTaskCancellationHandler {
        await task.result
      } onCancel: {
        task.cancel()
      }
    }
    if let loss = validity.loss { throw loss }
    return try result.get()
  }

  /// Runs `body` while the lease is held, and then revokes the lease.
  func during<Value: Sendable>(_ body: () async throws -> Value) async throws -> Value {
    do {
      let value = try await whileHeld(body)
      await revoke(waiting: Self.revocationWait)
      return value
    } catch {
      let mayBeUnreachable = isLost || (error as? EtcdClientError)?.code == .deadlineExceeded
      await revoke(waiting: mayBeUnreachable ? Self.revocationWait / 4 : Self.revocationWait)
      throw error
    }
  }

  /// A lease that cannot be revoked expires by itself, so the caller does not wait for long.
  private static let revocationWait: Duration = .seconds(2)

  /// Revokes the lease even if the task is cancelled. After `limit` this continues in the
  /// background, so that the next holder of a lock does not have to wait for the TTL.
  private func revoke(waiting limit: Duration) async {
    renewals.cancel()
    let request = Etcdserverpb_LeaseRevokeRequest.with { $0.id = lease }
    let options = CallOptions(
      timeout: .until(validity.term.earliestExpiry + limit), isPersistent: true)
    let wait = Task { try await Task.sleep(for: limit) }
    Task { [client] in
      _ = try? await client.leaseRevoke(request, options)
      wait.cancel()
    }
    _ = await wait.result
  }
}

/// Hands a closure that must not escape to a task, which releases it before it completes.
///
/// The conformance is unchecked, because the closure's owner is suspended until the task has
/// completed, and the task runs on the owner's actor.
private final class BorrowedClosure<Value: Sendable>: @unchecked Sendable {
  private var body: (() async throws -> Value)?

  init(_ body: @escaping () async throws -> Value) { self.body = body }

  func start(on isolation: isolated (any Actor)?) -> Task<Value, any Error> {
    Task {
      // A task inherits an isolated parameter's actor only if it captures the parameter (SE-0420).
      _ = isolation
      return try await self.run()
    }
  }

  private func run() async throws -> Value {
    guard let body = body.take() else { preconditionFailure("the closure has run already") }
    return try await body()
  }
}
