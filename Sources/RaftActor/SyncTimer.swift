package import ApusBase
import Synchronization

/// Measures how long entries wait for the WAL, one batch at a time. Unlike the histogram of fsyncs, it
/// also sees a sync that has not returned.
package final class SyncTimer: Sendable {
  private struct State {
    var timed: (sequence: UInt64, since: Instant)?
    var longest: Duration?
  }

  private let state = Mutex(State())
  private let clock: @Sendable () -> Instant

  package init(clock: @escaping @Sendable () -> Instant = { .now }) { self.clock = clock }

  package func asked(_ sequence: UInt64) {
    state.withLock { if $0.timed == nil { $0.timed = (sequence, clock()) } }
  }

  package func persisted(_ sequence: UInt64) {
    state.withLock { state in
      guard let timed = state.timed, timed.sequence <= sequence else { return }
      state = State(longest: max(state.longest ?? .zero, clock() - timed.since))
    }
  }

  /// The longest wait since the last call; nil if nothing was written.
  package func take() -> Duration? {
    state.withLock { state in
      let longest = state.longest.take()
      return state.timed.map { max(longest ?? .zero, clock() - $0.since) } ?? longest
    }
  }
}
