// The client, a lease and an election as services of swift-service-lifecycle.
//
// They follow that package's guides "Adopting ServiceLifecycle in libraries" and "... in
// applications". A group shuts its services down one by one, last first, and cancels all of them at
// once if one throws or returns early. So `run()` returns only at a shutdown or a cancellation.

#if ServiceLifecycle
  import Logging
  public import ServiceLifecycle

  extension EtcdClient: Service {
    /// Closes the client at a graceful shutdown. List it before the services that use it.
    ///
    /// Cancellation leaves the client open, because it reaches all services at once, and the others
    /// still have leases to revoke.
    public func run() async throws {
      do { try await gracefulShutdown() } catch { return }
      close()
    }
  }

  extension EtcdClient {
    /// A service that holds a lease while the program runs, and gets a new one if it is lost.
    ///
    /// A shutdown cancels the work, waits for it to end, and then revokes the lease. It waits at
    /// most two seconds for the cluster.
    public struct LeaseService: Service {
      private let client: EtcdClient
      private let ttl: Duration
      private let work: @Sendable (Lease) async throws -> Void

      /// - Parameter work: Runs once for each lease, and is cancelled before that lease can expire,
      ///   unless the process is paused. If it returns, the lease is kept. If it throws
      ///   `CancellationError`, or the client's error for an outage or a full store, the service
      ///   starts again with a new lease. Other errors end the service.
      public init(
        client: EtcdClient, ttl: Duration = .seconds(10),
        work: @escaping @Sendable (Lease) async throws -> Void
      ) {
        self.client = client
        self.ttl = ttl
        self.work = work
      }

      /// Holds a lease until a graceful shutdown or a cancellation.
      public func run() async throws {
        try await client.repeatUntilShutdown {
          try await client.withLease(ttl: ttl) { lease in
            try await work(lease)
            try await gracefulShutdown()
          }
        }
      }
    }

    /// A service that campaigns in an election, and campaigns again if it loses the leadership.
    ///
    /// A shutdown cancels the work, waits for it to end, and only then gives up the leadership. It
    /// waits at most two seconds for the cluster.
    public struct ElectionService: Service {
      private let client: EtcdClient
      private let name: Bytes
      private let candidate: Bytes
      private let ttl: Duration
      private let work: @Sendable (HeldKey) async throws -> Void

      /// - Parameters:
      ///   - candidate: The value that observers see, such as this program's address.
      ///   - work: Runs each time this program becomes the leader, and is cancelled before its
      ///     lease can expire. A paused process learns that too late, so guard writes with
      ///     ``HeldKey/isHeld``. If the work returns, the leadership is kept. If it throws
      ///     `CancellationError`, or the client's error for an outage or a full store, the service
      ///     campaigns again. Other errors end the service.
      public init(
        client: EtcdClient, election name: some BytesConvertible, candidate: some BytesConvertible,
        ttl: Duration = .seconds(10), work: @escaping @Sendable (HeldKey) async throws -> Void
      ) {
        self.client = client
        self.name = name.etcdBytes
        self.candidate = candidate.etcdBytes
        self.ttl = ttl
        self.work = work
      }

      /// Takes part in the election until a graceful shutdown or a cancellation.
      public func run() async throws {
        try await client.repeatUntilShutdown {
          try await client.withLeadership(of: name, as: candidate, ttl: ttl) { leadership in
            try await withThrowingDiscardingTaskGroup { group in
              group.addTask { try await work(leadership) }
              group.addTask { try await throwWhenDeleted(leadership) }
            }
          }
        }
      }

      /// If an operator deletes the key, the next candidate leads although the lease is valid.
      private func throwWhenDeleted(_ leadership: HeldKey) async throws {
        for try await state in client.liveCopy(of: .key(leadership.key))
        where state[leadership.key]?.createRevision != leadership.fencingToken {
          throw EtcdClientError.leaseLost
        }
      }
    }

    /// Runs `attempt` again after an outage, a full store or a lost lease, and cancels it at a graceful shutdown.
    func repeatUntilShutdown(_ attempt: @escaping @Sendable () async throws -> Void) async throws {
      try await cancelWhenGracefulShutdown { [logger = configuration.logger] in
        // Work that handles the shutdown itself may end before the cancellation arrives.
        var isEnding: Bool { Task.isCancelled || Task.isShuttingDownGracefully }
        while !isEnding {
          do {
            try await attempt()
          } catch let error as EtcdClientError where error.code == .cancelled && isEnding {
            return
          } catch  where error is CancellationError || (error as? EtcdClientError)?.mayPass == true
          {
            if isEnding { return }
            logger.warning("service interrupted; starting again", metadata: ["error": "\(error)"])
            // Keeps work that fails at once from flooding the cluster with leases.
            try? await Task.sleep(for: .milliseconds(500))
          }
        }
      }
    }
  }

  extension EtcdClientError {
    /// An operator cures a full store, and the program can serve reads meanwhile.
    fileprivate var mayPass: Bool {
      isTemporary || [.leaseLost, .leaseNotFound, .noSpace].contains(reason)
    }
  }
#endif
