// What calls share, and how a task meets the loop.

import ApusActors
import Glibc
import Synchronization

/// What calls share: the pool, and whether it still takes any. Any thread.
final class ClientCore: Sendable {
  let pool: ChannelPool
  private let ownsLoop: Bool
  private let isClosed = Mutex(false)

  init(pool: ChannelPool, ownsLoop: Bool) {
    self.pool = pool
    self.ownsLoop = ownsLoop
    // `close` does not wait for the thread. A joinable thread would keep its stack until joined.
    if ownsLoop { pool.loop.execute { pthread_detach(pthread_self()) } }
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

  func unary(_ request: CallRequest) async throws(EtcdClientError) -> [UInt8] {
    let handle = CancellationHandle()
    let wasCancelled = Task.isCancelled
    let outcome = await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        let operation = CallOperation(pool: pool, unary: request) {
          continuation.resume(returning: $0)
        }
        let isAccepted = submit {
          operation.begin()
          // In the same turn, or it may be sent and answered first.
          if wasCancelled { operation.cancel(.cancelled) }
        }
        if isAccepted {
          handle.set { [self] in _ = submit { operation.cancel(.cancelled) } }
        } else {
          continuation.resume(returning: CallOperation.Outcome.failure(.closed))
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
