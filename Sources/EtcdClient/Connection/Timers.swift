// One-shot timers of the client.

import ApusActors
import ApusBase

extension Duration {
  /// For a timer that must not fire early: the loop's timers may fire up to 1 ms early.
  var timerDelay: Duration { max(self, .zero) + .milliseconds(1) }
}

extension EventLoop {
  /// Returns an armed timer. A zero delay fires in the next iteration of the loop.
  func timer(after delay: Duration, _ onFire: @escaping () -> Void) -> LoopTimer {
    let timer = LoopTimer(loop: self, onFire: onFire)
    timer.schedule(after: delay)
    return timer
  }

  /// Returns an armed timer that fires no earlier than `moment`.
  func timer(at moment: Instant, _ onFire: @escaping () -> Void) -> LoopTimer {
    timer(after: (moment - Instant.now).timerDelay, onFire)
  }
}
