// A timer on the loop.

import ApusBase
import CApusLibUV

/// Calls back on the loop thread after a delay, once or repeatedly.
///
/// Resolution is one millisecond of the monotonic clock, rounded down: a timer may fire up to one
/// millisecond early. An armed timer keeps itself alive; an idle one holds no resources and can be
/// armed again. Loop thread only, checked; hence the unchecked conformance.
public final class LoopTimer: LoopResource, @unchecked Sendable {
  public let loop: EventLoop
  private let onFire: () -> Void
  /// Present while armed. A handle that is closing belongs to its close callback.
  private var handle: UnsafeMutablePointer<uv_timer_t>?
  private var resourceID: UInt64 = 0

  /// Makes an idle timer. Any thread.
  public init(loop: EventLoop, onFire: @escaping () -> Void) {
    self.loop = loop
    self.onFire = onFire
  }

  /// True between ``schedule(after:every:)`` and the last firing.
  public var isArmed: Bool {
    loop.preconditionOnLoop()
    return handle != nil
  }

  /// Arms the timer, replacing any earlier schedule.
  ///
  /// - Parameter delay: the time until it first fires. Zero means the next loop iteration.
  /// - Parameter period: the interval at which it repeats, or zero to fire once.
  public func schedule(after delay: Duration, every period: Duration = .zero) {
    loop.preconditionOnLoop()
    precondition(delay >= .zero && period >= .zero)
    let timer: UnsafeMutablePointer<uv_timer_t>
    if let handle {
      timer = handle
    } else {
      timer = .allocate(capacity: 1)
      uv_timer_init(loop.uv, timer)
      timer.pointee.data = Unmanaged.passUnretained(self).toOpaque()
      handle = timer
      resourceID = loop.register(self)
    }
    // After a long callback libuv's idea of the time is stale, which would shorten the delay.
    uv_update_time(loop.uv)
    uv_timer_start(
      timer, timerFires, UInt64(delay.wholeMilliseconds), UInt64(period.wholeMilliseconds))
  }

  /// Disarms the timer; it does not fire again. Idempotent.
  public func cancel() {
    loop.preconditionOnLoop()
    guard let timer = handle else { return }
    handle = nil
    timer.pointee.data = nil
    uv_close(asHandle(timer), freeClosedHandle)
    loop.unregister(resourceID)
  }

  func loopWillClose() { cancel() }

  fileprivate func fire() {
    guard let timer = handle else { return }
    // libuv 1.44 also runs timers before it polls (`uv_run` in core.c). Keep that poll from
    // blocking, so that the work that this timer queues is not delayed.
    uv_stop(loop.uv)
    onFire()
    if let handle, handle == timer, uv_is_active(asHandle(timer)) == 0 { cancel() }
  }
}

private func timerFires(_ handle: UnsafeMutablePointer<uv_timer_t>?) {
  guard let data = handle?.pointee.data else { return }
  Unmanaged<LoopTimer>.fromOpaque(data).takeUnretainedValue().fire()
}
