import ApusActors
import ApusBase
import ApusScheduling
import Synchronization

/// Returns free heap memory to the kernel after a peak.
///
/// glibc itself releases only the top of a heap, so one small live block pins all memory below it.
/// `malloc_trim` releases the rest (malloc_trim(3), "since glibc 2.8"), but blocks allocating
/// threads for about 0.1 ms per MiB. So it waits for low CPU use, unless memory is running out.
final class HeapTrimmer: Sendable {
  static let period: Duration = .seconds(1)

  private let moment = Mutex(TrimMoment(limitBytes: MemoryLimit.bytes))
  private let executor: any ActorExecutor

  /// - Parameter executor: a background thread on which no request depends.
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

/// Decides when to trim the heap. It is queried once per second.
struct TrimMoment {
  /// Anonymous RSS must grow by this much before a trim, or by 25% if that is more.
  static let growthBytes = 32 << 20
  /// The member counts as idle if it uses less CPU time per second than this.
  static let calm: Duration = .milliseconds(100)
  /// A member that is never idle is trimmed after this many seconds, once for each such growth.
  static let secondsOfPatience = 60
  /// The seconds to wait before each attempt. There are several, because memory that is in use at
  /// one may be free at the next. Memory that remains after the last is the new baseline.
  static let pauses = [0, 4, 16, 64]

  /// The memory limit of the process.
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
