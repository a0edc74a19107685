import ApusBase
import Glibc

/// Limits a thread's work to a tenth of its time.
///
/// It measures wall time, so the thread also slows down when the disk or the CPU is busy.
struct Throttle {
  private static let pauseFactor = 9
  /// Shorter slices would spend their time on system calls.
  private static let sliceMin: Duration = .milliseconds(1)
  /// A suspended process must not cause a long pause.
  private static let pauseMax: Duration = .seconds(5)

  private var resumedAt = Instant.now

  /// Called between small pieces of work.
  mutating func pause() {
    let worked = Instant.now - resumedAt
    guard worked >= Self.sliceMin else { return }
    Self.sleep(min(worked * Self.pauseFactor, Self.pauseMax))
    resumedAt = .now
  }

  static func sleep(_ time: Duration) { usleep(UInt32(clamping: time.wholeNanoseconds / 1000)) }
}
