import ApusBase
import Dispatch
import Glibc
import Synchronization

/// Runs an asynchronous program on the main thread.
///
/// An `async` main function would not do. Its first suspension calls `dispatch_main`, which ends
/// the main thread with `pthread_exit`, and for that glibc loads libgcc_s. The programs of the
/// tarball must run without that library.
@globalActor actor MainThread {
  static let shared = MainThread()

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
    requireProcFileSystem()
    // The task does not pass the thread pool, which waits for ever if it cannot create a thread.
    Task { @MainThread in exit(await program.run(words)) }
    shared.executor.run()
  }

  /// Tasks run on libdispatch's thread pool, which samples /proc/TID/stat while work is queued and
  /// crashes if it cannot (swift-corelibs-libdispatch, src/event/workqueue.c). A member starts no
  /// tasks, so it runs without /proc.
  private static func requireProcFileSystem() {
    guard (try? FileSystem.checkAccess("/proc/\(getpid())/stat", R_OK)) == nil else { return }
    Console.standard.printFailure(
      "this program needs /proc; mount it with: mount -t proc proc /proc")
    exit(1)
  }
}
