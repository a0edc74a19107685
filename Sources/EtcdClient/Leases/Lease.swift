// Leases: keys that are deleted when their owner stops.

import ApusBase
import EtcdAPI

extension EtcdClient {
  /// A lease. The keys attached to it are deleted when it expires or is revoked.
  public struct Lease: Hashable, Sendable {
    /// The lease's ID in the cluster.
    public let id: Int64

    /// Refers to an existing lease by its ID.
    public init(id: Int64) { self.id = id }
  }

  /// Runs `body` with a lease that is kept alive until `body` ends.
  ///
  /// ```swift
  /// try await client.withLease(ttl: .seconds(10)) { lease in
  ///   try await client.put("services/web/1", "10.0.0.1:80", lease: lease)
  ///   try await serveRequests()
  /// }
  /// ```
  ///
  /// The lease is revoked when `body` returns or throws, which deletes its keys. If the program
  /// crashes, the lease expires after `ttl`. If the lease cannot be renewed, `body` is cancelled
  /// before the lease can expire: see <doc:LeasesLocksElections>.
  ///
  /// `body` runs on the caller's actor and may use its state.
  ///
  /// - Parameter ttl: The time to live, rounded up to whole seconds.
  /// - Throws: The error of `body`; code ``EtcdClientError/Code/deadlineExceeded`` if no lease is
  ///   granted within ``Configuration/requestTimeout``; or ``EtcdClientError/Reason/leaseLost`` if
  ///   the lease was lost while `body` ran.
  public func withLease<Value: Sendable>(
    ttl: Duration = .seconds(10), _ body: (Lease) async throws -> Value
  ) async throws -> Value {
    let session = try await LeaseSession(self, ttl: ttl.wholeSeconds, timeout: .standard)
    return try await session.during { try await body(Lease(id: session.lease)) }
  }

  /// Grants a lease that is not renewed automatically. It expires after `ttl` unless you call
  /// ``renew(_:)``.
  public func grantLease(ttl: Duration) async throws(EtcdClientError) -> Lease {
    var request = Etcdserverpb_LeaseGrantRequest()
    request.ttl = ttl.wholeSeconds
    return Lease(id: try await leaseGrant(request).id)
  }

  /// Restarts a lease's time to live.
  ///
  /// - Throws: ``EtcdClientError/Reason/leaseNotFound`` if the lease has expired or was revoked.
  public func renew(_ lease: Lease) async throws(EtcdClientError) {
    _ = try await leaseKeepAliveOnce(id: lease.id)
  }

  /// Revokes a lease and deletes its keys.
  public func revoke(_ lease: Lease) async throws(EtcdClientError) {
    var request = Etcdserverpb_LeaseRevokeRequest()
    request.id = lease.id
    _ = try await leaseRevoke(request)
  }

  /// Returns a lease's remaining time to live, or nil if it has expired or was revoked.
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
