// Locks and leader elections.

import EtcdAPI
import FoundationEssentials

extension EtcdClient {
  /// Runs `body` while holding the lock `name`.
  ///
  /// ```swift
  /// try await client.withLock("jobs/nightly") { lock in
  ///   try await runNightlyJob()
  /// }
  /// ```
  ///
  /// Clients get the lock in the order in which they requested it, including other etcd clients
  /// that use the same name. Cancel the task to stop waiting.
  ///
  /// If the lock's lease cannot be renewed, `body` is cancelled before the lease can expire. That
  /// cannot stop a process that is paused, so guard important writes with ``HeldKey/isHeld`` or
  /// ``HeldKey/fencingToken``. `body` runs on the caller's actor and may use its state.
  ///
  /// - Parameters:
  ///   - ttl: How long other clients wait if this program crashes, rounded up to whole seconds.
  ///   - patience: The timeout for acquiring the lock; nil waits indefinitely. The cluster gets at
  ///     least one second to respond, so `.zero` takes a free lock and does not wait for a held one.
  /// - Throws: The error of `body`; code ``EtcdClientError/Code/deadlineExceeded`` if the lock was
  ///   not acquired within `patience`; or ``EtcdClientError/Reason/leaseLost`` if it was lost.
  public func withLock<Value: Sendable>(
    _ name: some BytesConvertible, ttl: Duration = .seconds(10), patience: Duration? = nil,
    _ body: (HeldKey) async throws -> Value
  ) async throws -> Value {
    try await holding(name.etcdBytes, value: Bytes(Data()), ttl: ttl, patience: patience, body)
  }

  /// Runs `body` while this client is the leader of the election `name`.
  ///
  /// ```swift
  /// try await client.withLeadership(of: "scheduler", as: "node-1") { leadership in
  ///   try await scheduleJobs()
  /// }
  /// ```
  ///
  /// This works like ``withLock(_:ttl:patience:_:)``. In addition, other clients can observe the
  /// leader with ``leaders(of:)``.
  ///
  /// - Parameter candidate: The value that observers see, such as this program's address.
  public func withLeadership<Value: Sendable>(
    of name: some BytesConvertible, as candidate: some BytesConvertible,
    ttl: Duration = .seconds(10), patience: Duration? = nil,
    _ body: (HeldKey) async throws -> Value
  ) async throws -> Value {
    try await holding(
      name.etcdBytes, value: candidate.etcdBytes, ttl: ttl, patience: patience, body)
  }

  /// Returns the current leader of an election, and then each later leader.
  ///
  /// ```swift
  /// for try await leader in client.leaders(of: "scheduler") {
  ///   print("\(leader.value) leads")
  /// }
  /// ```
  ///
  /// A slow reader skips to the newest leader.
  public func leaders(
    of name: some BytesConvertible
  ) -> some AsyncSequence<KeyValue, any Error> & Sendable {
    let election = name.etcdBytes.data
    return AsyncThrowingStream(bufferingPolicy: .bufferingNewest(1)) { continuation in
      let task = Task {
        do throws(EtcdClientError) {
          try await observeLeader(of: election) { response in
            if let leader = response.kvs.first { continuation.yield(KeyValue(leader)) }
          }
        } catch {
          continuation.finish(throwing: error)
        }
      }
      continuation.onTermination = { _ in task.cancel() }
    }
  }

  /// A held lock or a won election.
  public struct HeldKey: Sendable {
    /// The key that represents the holder in the store.
    public let key: Bytes
    /// The lock's lease. Keys attached to it are deleted when the lock is released or lost.
    public let lease: Lease
    /// A number that is higher for each later holder of the same lock.
    ///
    /// Send it with writes to other systems, and have them reject a token that is lower than the
    /// highest one they have seen. It is the revision that created ``key``.
    public let fencingToken: Int64

    /// A transaction condition that is true only while the lock is held.
    ///
    /// Use it with the client that took the lock, or with one that has the same namespace.
    public var isHeld: Condition { .createRevision(of: key, .equal, fencingToken) }
  }

  private func holding<Value: Sendable>(
    _ name: Bytes, value: Bytes, ttl: Duration, patience: Duration?,
    _ body: (HeldKey) async throws -> Value
  ) async throws -> Value {
    let entering = shared(patience.map { .after(max($0, .seconds(1))) } ?? .never)
    let waiting = shared(patience.map { .after($0) } ?? .never)
    let session = try await LeaseSession(self, ttl: ttl.wholeSeconds, timeout: entering)
    // Revoking the lease deletes the key, whether or not the lock was acquired.
    return try await session.during {
      let entry = try await session.enqueue(name.data, value: value.data, timeout: entering)
      guard let owned = try await session.waitUntilFirst(entry, timeout: waiting) else {
        throw EtcdClientError.leaseLost
      }
      let lease = Lease(id: session.lease)
      return try await body(
        HeldKey(key: Bytes(owned.key), lease: lease, fencingToken: owned.createRevision))
    }
  }
}
