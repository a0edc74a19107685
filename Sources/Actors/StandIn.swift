import ApusBase
import CApusLibUV
import Glibc
import Synchronization

/// A thread that takes a loop's turns while the loop's own is held up in an ``Errand``: a disk that stalls stops
/// neither heartbeats nor clients.
///
/// It sleeps on a timer of the kernel, which runs out only if an errand lasts. Whoever has the loop, as `place` says,
/// is the only one to touch it, and `armedAt` and `leftAt` belong to the loop's own thread; hence the unchecked conformance.
final class StandIn: @unchecked Sendable {
  /// The stand-in comes after half of this at the earliest, and all of it at the latest.
  static let patience: Duration = .milliseconds(2)
  private static let renewal = patience / 2

  /// Of the loop's own thread.
  private enum Place: UInt8, AtomicRepresentable { case atLoop, away, replaced, ended }

  private unowned let loop: EventLoop
  private let place = Atomic(Place.atLoop)
  private let timer: Int32
  /// Posted when the stand-in has let go of the loop.
  private let released = UnsafeMutablePointer<sem_t>.allocate(capacity: 1)
  private var thread = pthread_t()
  private var armedAt: Instant = .zero
  private var leftAt: Instant = .zero

  /// Nil if the system has no descriptor or no thread to spare.
  init?(for loop: EventLoop) {
    self.loop = loop
    sem_init(released, 0, 0)
    timer = timerfd_create(CLOCK_MONOTONIC, Int32(TFD_CLOEXEC))
    guard timer >= 0, let thread = try? startThread(name: "apus-stand-in", { self.watch() }) else {
      return nil
    }
    self.thread = thread
  }

  deinit {
    if timer >= 0 { close(timer) }
    sem_destroy(released)
    released.deallocate()
  }

  /// Runs errands on the loop's own thread, which has the loop again when this returns.
  func cover(_ errands: [any Errand]) {
    // Before the clock is read, so that a timer which is counted on cannot run out unheeded.
    place.store(.away, ordering: .sequentiallyConsistent)
    let now = Instant.now
    // While errands follow each other the timer is only pushed on, which spares each two system calls.
    let isFrequent = now < leftAt + Self.renewal
    leftAt = now
    if now >= armedAt + Self.renewal {
      armedAt = now
      setTimer(Self.patience)
    }
    for errand in errands { errand.run() }
    if place.exchange(.atLoop, ordering: .acquiringAndReleasing) == .replaced {
      loop.execute {}
      while sem_wait(released) != 0 {}
    } else if !isFrequent {
      armedAt = .zero
      setTimer(.zero)
    }
  }

  /// On the loop's own thread, once.
  func end() {
    place.store(.ended, ordering: .releasing)
    setTimer(.nanoseconds(1))
    pthread_join(thread, nil)
  }

  /// - Parameter delay: below a second; zero disarms it (timerfd_settime(2)).
  private func setTimer(_ delay: Duration) {
    var setting = itimerspec()
    setting.it_value.tv_nsec = Int(delay.wholeNanoseconds)
    timerfd_settime(timer, 0, &setting, nil)
  }

  private func watch() {
    var expirations: UInt64 = 0
    while true {
      _ = read(timer, &expirations, MemoryLayout<UInt64>.size)
      let (isNeeded, found) = place.compareExchange(
        expected: .away, desired: .replaced, ordering: .sequentiallyConsistent)
      if found == .ended { return }
      guard isNeeded else { continue }
      loop.takeTurns { place.load(ordering: .acquiring) == .replaced }
      sem_post(released)
    }
  }
}
