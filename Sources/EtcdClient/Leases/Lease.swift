// Leases: keys that go away with their owner.

import ApusBase
import EtcdAPI

extension EtcdClient {
  /// A time to live that keys can be put under.
  public struct Lease: Hashable, Sendable {
    /// The number that the cluster knows it by.
    public let id: Int64

    /// For an id that was kept elsewhere.
    public init(id: Int64) { self.id = id }
  }

  /// Runs `body` with a lease that lives as long as it does.
  ///
  /// ```swift
  /// try await client.withLease(ttl: .seconds(10)) { lease in
  ///   try await client.put("services/web/1", "10.0.0.1:80", lease: lease)
  ///   try await serveRequests()
  /// }
  /// ```
  ///
  /// The lease is renewed while `body` runs and revoked when it ends, whichever way: its keys are
  /// gone then. If the program dies, they are gone after `ttl`.
  ///
  /// - Parameter ttl: how long the cluster waits for a sign of life; whole seconds, rounded up.
  /// - Throws: what `body` throws; or ``EtcdClientError/Reason/leaseLost`` if the lease could not
  ///   be renewed in time: then `body` has been cancelled.
  public func withLease<Value: Sendable>(
    ttl: Duration = .seconds(10),
    _ body: @escaping @Sendable (Lease) async throws -> Value
  ) async throws -> Value {
    try await LeaseSession(self, ttl: ttl.wholeSeconds).during { session in
      try await body(Lease(id: session.lease))
    }
  }

  /// Makes a lease that nobody renews: its keys go away after `ttl` unless ``renew(_:)`` is called
  /// before.
  public func grantLease(ttl: Duration) async throws(EtcdClientError) -> Lease {
    var request = Etcdserverpb_LeaseGrantRequest()
    request.ttl = ttl.wholeSeconds
    return Lease(id: try await leaseGrant(request).id)
  }

  /// Gives a lease its full time again.
  ///
  /// - Throws: ``EtcdClientError/Reason/leaseNotFound`` if it is gone.
  public func renew(_ lease: Lease) async throws(EtcdClientError) {
    _ = try await leaseKeepAliveOnce(id: lease.id)
  }

  /// Ends a lease and deletes its keys.
  public func revoke(_ lease: Lease) async throws(EtcdClientError) {
    var request = Etcdserverpb_LeaseRevokeRequest()
    request.id = lease.id
    _ = try await leaseRevoke(request)
  }

  /// How long a lease has to live; nil if it is gone.
  public func timeToLive(of lease: Lease) async throws(EtcdClientError) -> Duration? {
    var request = Etcdserverpb_LeaseTimeToLiveRequest()
    request.id = lease.id
    let ttl = try await leaseTimeToLive(request).ttl
    return ttl < 0 ? nil : .seconds(ttl)
  }
}

extension Duration {
  /// Rounded up, and at least one.
  var wholeSeconds: Int64 { max(secondsRoundedUp, 1) }
}

extension LeaseSession {
  private enum Outcome<Value: Sendable>: Sendable {
    case ended(Result<Value, any Error>)
    case leaseLost(EtcdClientError?)
  }

  /// Runs `body` while the lease lives, and revokes the lease.
  func during<Value: Sendable>(
    _ body: @escaping @Sendable (LeaseSession) async throws -> Value
  ) async throws -> Value {
    let result = await withTaskGroup(of: Outcome<Value>.self) { group -> Result<Value, any Error> in
      group.addTask { [self] in
        do { return .ended(.success(try await body(self))) } catch {
          return .ended(.failure(error))
        }
      }
      group.addTask { [self] in
        do throws(EtcdClientError) {
          try await waitUntilLost()
          return .leaseLost(nil)
        } catch {
          return .leaseLost(error)
        }
      }
      var loss: EtcdClientError?
      while let outcome = await group.next() {
        switch outcome {
        case .ended(let result):
          group.cancelAll()
          return loss.map { .failure($0) } ?? result
        case .leaseLost(let error):
          // When the caller is cancelled both are, and `body` has the last word.
          if Task.isCancelled, error?.code == .cancelled { continue }
          loss = error ?? .leaseLost
          group.cancelAll()
        }
      }
      preconditionFailure("the body of a task group's child has ended without an outcome")
    }
    // The task may be cancelled: this one is not.
    await Task { [self] () async -> Void in
      var request = Etcdserverpb_LeaseRevokeRequest()
      request.id = lease
      _ = try? await client.leaseRevoke(request, CallOptions(timeout: .after(Self.revokeLimit)))
    }.value
    return try result.get()
  }

  /// A lease that cannot be revoked ends by itself: not worth a long wait.
  private static let revokeLimit = Duration.seconds(2)
}
