import Dispatch
import Glibc
import Synchronization

/// Runs an asynchronous program on the main thread.
///
/// An `async` main function would not do. Its first suspension calls `dispatch_main`, which ends
/// the main thread with `pthread_exit`, and for that glibc loads libgcc_s. The programs of the
/// tarball must run without that library.
actor MainThread {
  private final class Executor: SerialExecutor {
    private let jobs = Mutex<[UnownedJob]>([])
    private let count = DispatchSemaphore(value: 0)

    func enqueue(_ job: consuming ExecutorJob) {
      let job = UnownedJob(job)
      jobs.withLock { $0.append(job) }
      count.signal()
    }

    func run() -> Never {
      while true {
        count.wait()
        jobs.withLock { $0.removeFirst() }.runSynchronously(on: asUnownedSerialExecutor())
      }
    }
  }

  private nonisolated let executor = Executor()

  nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

  /// Call it on the main thread. It ends the process with the program's exit code.
  static func run(_ program: Program, _ words: [String]) -> Never {
    let thread = MainThread()
    Task { await thread.run(program, words) }
    thread.executor.run()
  }

  private func run(_ program: Program, _ words: [String]) async { exit(await program.run(words)) }
}
