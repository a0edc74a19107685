// Ending in order when the user interrupts.

import ApusActors
import ApusCommandKit
import Glibc
import Synchronization

/// SIGINT and SIGTERM as the cancellation of what is under way, so that it can tidy up.
final class Interruption: Sendable {
  private struct State {
    var isRaised = false
    var signal: Int32?
    var cancel: (@Sendable () -> Void)?
  }

  private let state = Mutex(State())

  /// From here on the signals do not end the process by themselves.
  init() throws(CommandFailure) {
    do {
      try SignalSource.watchInBackground([SIGINT, SIGTERM]) { self.raise($0) }
    } catch {
      throw CommandFailure(CommandFailure.Code.error, "watch for signals: \(error)")
    }
  }

  var isRaised: Bool { state.withLock(\.isRaised) }

  /// The last signal since the previous call.
  func takeSignal() -> Int32? { state.withLock { $0.signal.take() } }

  private func raise(_ signal: Int32) {
    let cancel = state.withLock { state in
      (state.isRaised, state.signal) = (true, signal)
      return state.cancel
    }
    cancel?()
  }

  /// Runs `body` as a task that a signal cancels, be it one that came before.
  func cancelling<Value: Sendable>(
    _ body: @escaping @Sendable () async throws(CommandFailure) -> Value
  ) async throws(CommandFailure) -> Value {
    let task = Task { () async -> Result<Value, CommandFailure> in
      do throws(CommandFailure) {
        return .success(try await body())
      } catch {
        return .failure(error)
      }
    }
    let isRaised = state.withLock { state in
      state.cancel = { task.cancel() }
      return state.isRaised
    }
    if isRaised { task.cancel() }
    defer { state.withLock { $0.cancel = nil } }
    return try await task.value.get()
  }
}
