import ApusActors
import ApusBase
import ApusScheduling
import Synchronization

/// Has the heap give back what a peak has left in it.
///
/// By itself glibc gives back only the end of a heap, and one small block that lives on keeps everything before
/// it. `malloc_trim` finds the rest (malloc_trim(3), "since glibc 2.8"), but makes threads that allocate wait for
/// about 0.1 ms per MiB: so it is left for a calm moment, unless memory is running out.
final class HeapTrimmer: Sendable {
  static let period: Duration = .seconds(1)

  private let moment = Mutex(TrimMoment(limitBytes: MemoryLimit.bytes))
  private let executor: any ActorExecutor

  /// - Parameter executor: a thread that nobody waits for.
  init(executor: any ActorExecutor) { self.executor = executor }

  /// To be called once in every period.
  func look() {
    guard let ownBytes = ProcessMemory.ownBytes else { return }
    let isNow = moment.withLock {
      $0.isNow(ownBytes: ownBytes, processorTime: ProcessMemory.processorTime)
    }
    guard isNow else { return }
    executor.execute { [self] in
      ProcessMemory.trimHeaps()
      if let left = ProcessMemory.ownBytes { moment.withLock { $0.trimmed(to: left) } }
    }
  }
}

/// When to trim: a value that is asked once per second.
struct TrimMoment {
  /// What has to have come on top, or a quarter if that is more.
  static let growthBytes = 32 << 20
  /// Processor time within a second.
  static let calm: Duration = .milliseconds(100)
  /// A member that is never calm is held up once for each such growth.
  static let secondsOfPatience = 60
  /// Seconds before each try: what is in use at one may be free at the next. What is left after the last stays.
  static let pauses = [0, 4, 16, 64]

  /// What the process may use in all.
  private let limitBytes: Int
  private var bytesAfterTrim = 0
  private var lowestBytes = Int.max
  private var processorTime: Duration = .zero
  private var tries = 0
  /// Since the growth, or since the last try.
  private var seconds = 0

  init(limitBytes: Int = .max) { self.limitBytes = limitBytes }

  mutating func trimmed(to ownBytes: Int) { bytesAfterTrim = ownBytes }

  mutating func isNow(ownBytes: Int, processorTime: Duration) -> Bool {
    let isCalm = processorTime - self.processorTime < Self.calm
    self.processorTime = processorTime
    lowestBytes = min(lowestBytes, ownBytes)
    // Large requests can leave more free memory in the threads' heaps than is in use, and the kernel
    // counts it against the limit.
    if ownBytes > limitBytes / 2, ownBytes - bytesAfterTrim >= Self.growthBytes { return true }
    guard ownBytes - lowestBytes >= max(Self.growthBytes, lowestBytes / 4) else {
      (tries, seconds) = (0, 0)
      return false
    }
    seconds += 1
    let isLate = seconds >= Self.secondsOfPatience
    guard isCalm && seconds >= Self.pauses[tries] || isLate && !isCalm else { return false }
    (tries, seconds) = (tries + 1, 0)
    if !isCalm || tries == Self.pauses.count { (lowestBytes, tries) = (.max, 0) }
    return true
  }
}
