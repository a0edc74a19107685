// The libuv loop as a serial executor: sockets, timers and actors share one thread.

public import ApusBase
import ApusScheduling
import CApusLibUV
import Glibc
import Synchronization

/// A libuv loop that runs Swift jobs, inbox drains and closures between its I/O callbacks.
///
/// One iteration, which names in the code call a turn, has three steps:
///
/// 1. Wait for I/O, without blocking if work is still queued.
/// 2. Run the I/O, wake-up, signal, child, close and timer callbacks. Then read the sockets of
///    clients, for a limited time (``Intake``).
/// 3. Run queued work in FIFO order up to a budget, and then every ``onTurnEnd(_:)`` hook.
///
/// Step 3 runs up to four times while it produces new work. So the hooks run just before the loop
/// blocks, after all callbacks and the work that they queued. If many sockets are ready or many
/// bytes arrive, work and hooks also run during step 2, so that requests from the first sockets do
/// not wait until the last socket is read.
///
/// Queuing work on the loop thread needs no system call, because the loop drains its queue before
/// it blocks. Other threads wake the loop once, and only if it may be blocked.
///
/// Work that arrives after ``run()`` has returned is dropped. A loop on which a resource was opened
/// must be run, because only running it closes the resource.
///
/// The thread that created the loop counts as the loop thread until ``run()`` is called, so that a
/// program can open its listeners first. The `Sendable` conformance is unchecked because state
/// outside `shared` is confined to the loop thread, which `preconditionOnLoop` verifies.
public final class EventLoop: ActorExecutor, @unchecked Sendable {
  private static let roundsPerTurnMax = 4
  /// Time for the work that is still queued when everything has been closed.
  private static let farewellTimeMax: Duration = .milliseconds(50)
  private static let farewellRoundsMax = 8
  static let readBufferBytes = 256 * 1024

  private struct Shared {
    var items: ContiguousArray<WorkItem> = []
    /// The loop blocks, or may do so without looking at `items` again.
    var asleep = false
    var stopRequested = false
    var finished = false
  }

  /// What the loop does after an iteration.
  private struct Next {
    var mayBlock = false
    var mustStop = false
  }

  private let shared = Mutex(Shared())
  private let owner: Atomic<UInt>
  let uv: UnsafeMutablePointer<uv_loop_t>
  /// The eventfd that wakes the loop. With `uv_async_t`, a woken loop yields the CPU until the
  /// sender's call has returned (`uv__async_spin`, libuv 1.44). If the loop has preempted the
  /// sender, that costs it a whole scheduler time slice.
  private let wakeSignal: Int32
  private let wake: UnsafeMutablePointer<uv_poll_t>
  let intake: Intake
  /// Shared by all streams of the loop: valid during one read callback.
  let readBuffer: UnsafeMutableRawPointer

  // Loop thread only. Exclusivity checks are off because these properties are accessed several
  // times per iteration, and the checks cost 2% of a single client's put. This is safe because no
  // access spans a call to a work item or a hook.
  @exclusivity(unchecked) private var batch: ContiguousArray<WorkItem> = []
  private var batchHead = 0
  @exclusivity(unchecked) private var hooks: ContiguousArray<() -> Void> = []
  /// The number of socket reads after which queued work and hooks run in mid-iteration. A lower
  /// number means smaller batches, and so more WAL syncs and more messages to followers.
  @exclusivity(unchecked) public var readsBetweenHooksMax = 512
  /// The number of bytes read after which queued work and hooks run in mid-iteration, so that other
  /// threads and members can start on those requests.
  public static let bytesBetweenHooksMax = 64 << 10
  private var readsSinceHooks = 0
  private var bytesSinceHooks = 0
  /// When a socket first filled the read buffer in this iteration.
  private var floodedSince: Instant?
  private var resources: [UInt64: any LoopResource] = [:]
  private var lastResource: UInt64 = 0
  private let thread = Mutex<pthread_t?>(nil)

  /// Makes a loop; the process ignores SIGPIPE from then on.
  public init() throws(SystemCallError) {
    signal(SIGPIPE, SIG_IGN)
    owner = Atomic(currentThreadID())
    uv = .allocate(capacity: 1)
    wake = .allocate(capacity: 1)
    readBuffer = .allocate(byteCount: Self.readBufferBytes, alignment: 16)
    wakeSignal = eventfd(0, Int32(EFD_CLOEXEC | EFD_NONBLOCK))
    let sockets = epoll_create1(Int32(EPOLL_CLOEXEC))
    var status = wakeSignal < 0 || sockets < 0 ? -errno : uv_loop_init(uv)
    if status == 0 {
      status = uv_poll_init(uv, wake, wakeSignal)
      // Without handles a loop closes at once.
      if status != 0 { uv_loop_close(uv) }
    }
    guard status == 0 else {
      if wakeSignal >= 0 { close(wakeSignal) }
      if sockets >= 0 { close(sockets) }
      uv.deallocate()
      wake.deallocate()
      readBuffer.deallocate()
      throw SystemCallError("create", "event loop", errno: -status)
    }
    intake = Intake(sockets, loop: uv)
    uv_poll_start(wake, Int32(UV_READABLE.rawValue), eventLoopWoken)
  }

  deinit {
    // Resources keep the loop alive, so only its own handles are left.
    precondition(resources.isEmpty)
    intake.close()
    uv_close(asHandle(wake), nil)
    uv_run(uv, UV_RUN_DEFAULT)
    let status = uv_loop_close(uv)
    precondition(status == 0, "event loop closed with handles open")
    close(wakeSignal)
    wake.deallocate()
    uv.deallocate()
    readBuffer.deallocate()
  }

  // MARK: Life

  /// Runs on the calling thread until ``stop()``, then closes whatever is still open. Call once.
  public func run() {
    owner.store(currentThreadID(), ordering: .relaxed)
    var next = Next()
    while !next.mustStop {
      next = endTurn()
      poll(blocking: next.mayBlock && !next.mustStop)
    }
    // Work that runs during shutdown may open new resources, so repeat a bounded number of times.
    for _ in 0..<Self.farewellRoundsMax {
      closeResources()
      _ = drain(until: Instant.now + Self.farewellTimeMax)
      if resources.isEmpty { break }
    }
    hooks.removeAll()
    shared.withLock { shared in
      shared.finished = true
      shared.asleep = false
      shared.items = []
    }
    batch = []
    batchHead = 0
    owner.store(0, ordering: .relaxed)
  }

  /// Closes all sockets, timers and signal sources, but keeps the loop running. Loop thread only.
  public func closeAll() {
    preconditionOnLoop()
    for (_, resource) in resources.sorted(by: { $0.key < $1.key }) { resource.loopWillClose() }
  }

  private func closeResources() {
    let last = lastResource
    closeAll()
    // Close callbacks run here, and the work that they leave behind. What that work opens is left to
    // the next round, because it may not close by itself before a timeout.
    var isClosing: Bool { resources.keys.contains { $0 <= last } }
    while isClosing {
      let next = endTurn()
      poll(blocking: next.mayBlock && isClosing)
    }
  }

  /// `UV_RUN_ONCE` does not block if it ran pending callbacks (libuv's docs/src/loop.rst), so the
  /// work that they queued is not delayed.
  private func poll(blocking: Bool) {
    floodedSince = nil
    uv_run(uv, blocking && intake.isIdle ? UV_RUN_ONCE : UV_RUN_NOWAIT)
    intake.serve()
  }

  /// Runs the loop on a new thread. Call instead of ``run()``.
  public func start(name: String) throws(SystemCallError) {
    owner.store(0, ordering: .relaxed)
    let started = try startThread(name: name) { self.run() }
    thread.withLock { $0 = started }
  }

  /// Stops the loop after the current iteration. Any thread; idempotent.
  public func stop() {
    let mustWake = shared.withLock { shared in
      shared.stopRequested = true
      return Self.claimWake(&shared)
    }
    if mustWake && !isCurrent { eventfd_write(wakeSignal, 1) }
  }

  /// Stops a loop begun with ``start(name:)`` and waits for its thread. Not on the loop thread.
  public func stopAndJoin() {
    precondition(!isCurrent, "the loop thread cannot join itself")
    stop()
    guard let started = thread.withLock({ $0.take() }) else { return }
    pthread_join(started, nil)
  }

  // MARK: Executor

  /// True on the loop thread.
  public var isCurrent: Bool { owner.load(ordering: .relaxed) == currentThreadID() }

  public func schedule(_ drain: any InboxDrain) { append(.drain(drain)) }

  public func execute(_ body: @escaping @Sendable () -> Void) { append(.closure(body)) }

  public func enqueue(_ job: consuming ExecutorJob) { append(.job(UnownedJob(job))) }

  public func isIsolatingCurrentContext() -> Bool? { isCurrent }

  public func checkIsolated() { preconditionOnLoop() }

  /// Traps unless the caller is on the loop thread.
  public func preconditionOnLoop() { precondition(isCurrent, "not on the loop thread") }

  /// Adds a hook that runs at the end of every iteration (see the type's description) until the
  /// loop has stopped. Loop thread only. Hooks run in the order in which they were added. They may
  /// be called when there is nothing to do, and more than once per iteration.
  public func onTurnEnd(_ hook: @escaping () -> Void) {
    preconditionOnLoop()
    hooks.append(hook)
  }

  /// The total CPU time of the loop's thread. Loop thread only.
  public var processorTime: Duration {
    var time = timespec()
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
    return .nanoseconds(time.tv_sec * 1_000_000_000 + time.tv_nsec)
  }

  private func append(_ item: WorkItem) {
    let mustWake = shared.withLock { shared in
      if shared.finished { return false }
      shared.items.append(item)
      return Self.claimWake(&shared)
    }
    // The loop thread need not wake itself, because it drains the queue at the end of the
    // iteration.
    if mustWake && !isCurrent { eventfd_write(wakeSignal, 1) }
  }

  private static func claimWake(_ shared: inout Shared) -> Bool {
    let asleep = shared.asleep
    shared.asleep = false
    return asleep
  }

  // MARK: End of an iteration

  private func endTurn() -> Next {
    let deadline = Instant.now + Limits.workTimePerTurn
    var next = Next()
    for _ in 0..<Self.roundsPerTurnMax {
      let emptied = drain(until: deadline)
      runHooks()
      next = shared.withLock { shared in
        shared.asleep = emptied && shared.items.isEmpty
        return Next(mayBlock: shared.asleep, mustStop: shared.stopRequested)
      }
      if next.mayBlock || !emptied { break }
    }
    return next
  }

  private func runHooks() {
    readsSinceHooks = 0
    bytesSinceHooks = 0
    var index = 0
    while index < hooks.count {
      hooks[index]()
      index += 1
    }
  }

  /// Counts a socket read, and runs queued work and hooks once enough has been read. Called after
  /// the socket's owner has processed the bytes.
  func didReadSocket(bytes: Int) {
    readsSinceHooks += 1
    bytesSinceHooks += bytes
    guard readsSinceHooks >= readsBetweenHooksMax || bytesSinceHooks >= Self.bytesBetweenHooksMax
    else { return }
    let deadline = Instant.now + Limits.workTimePerTurn
    // Two rounds are needed: the hooks send messages to other actors on this loop, whose own hooks
    // then send out the results.
    for _ in 0..<2 {
      _ = drain(until: deadline)
      runHooks()
    }
  }

  /// Whether a socket that has filled the read buffer may be read again in this iteration.
  ///
  /// libuv would read it 32 times before it runs a timer (`uv__read` in src/unix/stream.c). Work and
  /// hooks follow each read, so the proposals of followers would hold up a leader's heartbeats.
  func hasTimeToReadOn() -> Bool {
    let since = floodedSince ?? Instant.now
    floodedSince = since
    return Instant.now < since + Limits.workTimePerTurn * Self.roundsPerTurnMax
  }

  /// Runs queued work; false if the deadline came first.
  private func drain(until deadline: Instant) -> Bool {
    var isLate = false
    let executor = asUnownedSerialExecutor()
    while true {
      if batchHead == batch.count {
        batch.removeOneByOne()
        batchHead = 0
        shared.withLock { shared in
          swap(&shared.items, &batch)
          shared.asleep = false
        }
        if batch.isEmpty { return true }
      }
      while batchHead < batch.count {
        if isLate { return false }
        let item = batch[batchHead]
        batchHead += 1
        item.run(on: executor)
        isLate = Instant.now >= deadline
      }
    }
  }

  // MARK: Resources

  /// Keeps `resource` alive, and closes it when the loop stops, until `unregister`.
  func register(_ resource: any LoopResource) -> UInt64 {
    preconditionOnLoop()
    lastResource += 1
    resources[lastResource] = resource
    return lastResource
  }

  func unregister(_ id: UInt64) {
    let removed = resources.removeValue(forKey: id)
    precondition(removed != nil, "resource closed twice")
  }
}

/// An object with an open libuv handle. The loop owns it until its close callback.
protocol LoopResource: AnyObject {
  /// The loop stops: close the handle, if that is not under way already.
  func loopWillClose()
}

private func eventLoopWoken(
  _ handle: UnsafeMutablePointer<uv_poll_t>?, _ status: Int32, _ events: Int32
) {
  // Only reset the eventfd. The queued work runs at the end of the iteration.
  var descriptor: uv_os_fd_t = -1
  var count: eventfd_t = 0
  if let handle, uv_fileno(asHandle(handle), &descriptor) == 0 { eventfd_read(descriptor, &count) }
}

func asHandle<Handle>(_ pointer: UnsafeMutablePointer<Handle>) -> UnsafeMutablePointer<uv_handle_t>
{
  UnsafeMutableRawPointer(pointer).assumingMemoryBound(to: uv_handle_t.self)
}

/// Frees a handle that belongs to no object, or to none any more. For use as a close callback.
func freeClosedHandle(_ handle: UnsafeMutablePointer<uv_handle_t>?) {
  UnsafeMutableRawPointer(handle)?.deallocate()
}
