import ApusActors
import ApusBase
import Glibc

/// Runs the jobs of all simulated processes on the simulator's thread, in an order drawn from a seed.
/// The `Sendable` conformance is unchecked, because every call verifies that thread.
final class SeededExecutor: ActorExecutor, @unchecked Sendable {
  private let thread = pthread_self()
  private var random: SeededGenerator
  private var jobs: [() -> Void] = []

  init(seed: UInt64) { random = SeededGenerator(seed: seed) }

  /// Returns when every task waits for the simulated world.
  func runAll() {
    while let slot = jobs.indices.randomElement(using: &random) { jobs.remove(at: slot)() }
  }

  func execute(_ body: @escaping @Sendable () -> Void) {
    checkIsolated()
    jobs.append(body)
  }

  func schedule(_ drain: any InboxDrain) { execute { drain.drain() } }

  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    execute { job.runSynchronously(on: self.asUnownedSerialExecutor()) }
  }

  func checkIsolated() {
    precondition(pthread_equal(thread, pthread_self()) != 0, "a task has left the simulation")
  }
}
