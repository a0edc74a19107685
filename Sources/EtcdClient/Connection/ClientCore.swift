// What calls share, and how a task meets the loop.

import ApusActors
import ApusBase
import ApusHTTP
import Synchronization

/// What calls share: the pool, and whether it still takes any. Any thread.
final class ClientCore: Sendable {
  let pool: ChannelPool
  private let ownsLoop: Bool
  private let isClosed = Mutex(false)

  init(pool: ChannelPool, ownsLoop: Bool) {
    self.pool = pool
    self.ownsLoop = ownsLoop
  }

  /// Runs `body` on the loop; false if the client is closed.
  func submit(_ body: @escaping @Sendable () -> Void) -> Bool {
    // Under the lock, so that the end of the pool is queued after every accepted body.
    isClosed.withLock { isClosed in
      guard !isClosed else { return false }
      pool.loop.execute(body)
      return true
    }
  }

  func close() {
    let wasClosed = isClosed.withLock { isClosed in
      defer { isClosed = true }
      if !isClosed { pool.loop.execute { [pool] in pool.close() } }
      return isClosed
    }
    // Work that is queued before the stop is still done.
    if !wasClosed && ownsLoop { pool.loop.stop() }
  }

  func unary(
    _ method: EtcdMethod, _ payload: [UInt8], endpoint: Endpoint?, metadata: [HTTPField],
    deadline: Instant?
  ) async throws(EtcdClientError) -> [UInt8] {
    let handle = CancellationHandle()
    let wasCancelled = Task.isCancelled
    let outcome = await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        let operation = UnaryOperation(
          pool: pool, method: method, payload: payload, endpoint: endpoint, metadata: metadata,
          deadline: deadline
        ) { continuation.resume(returning: $0) }
        let isAccepted = submit {
          operation.begin()
          // In the same turn, or it may be sent and answered first.
          if wasCancelled { operation.cancel(.cancelled) }
        }
        if isAccepted {
          handle.set { [self] in _ = submit { operation.cancel(.cancelled) } }
        } else {
          continuation.resume(returning: UnaryOperation.Outcome.failure(.closed))
        }
      }
    } onCancel: {
      handle.cancel()
    }
    return try outcome.get()
  }
}

/// Joins a task's cancellation with an operation, whichever comes first. Any thread.
final class CancellationHandle: Sendable {
  private enum State {
    case empty
    case set(@Sendable () -> Void)
    case cancelled
  }

  private let state = Mutex(State.empty)

  func set(_ action: @escaping @Sendable () -> Void) {
    let isCancelled = state.withLock { state in
      if case .cancelled = state { return true }
      state = .set(action)
      return false
    }
    if isCancelled { action() }
  }

  func cancel() {
    let action = state.withLock { state -> (@Sendable () -> Void)? in
      defer { state = .cancelled }
      if case .set(let action) = state { return action }
      return nil
    }
    action?()
  }
}
