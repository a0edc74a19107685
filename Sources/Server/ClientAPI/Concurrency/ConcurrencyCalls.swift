import ApusBase
import ApusHTTP
import EtcdAPI

/// All open calls of the Lock and Election services, and what those that have left still take back.
final class ConcurrencyCalls {
  let pipeline: RequestPipeline
  let watches: WatchService
  /// By id.
  private var calls: [UInt64: ConcurrencyCall] = [:]
  private var retries: [ConcurrencyCall] = []

  init(_ pipeline: RequestPipeline, _ watches: WatchService) {
    self.pipeline = pipeline
    self.watches = watches
  }

  var isIdle: Bool { calls.isEmpty }

  func start(_ call: Call, _ machine: any ConcurrencyMachine) throws {
    // A token that is not known yet parks the call before it has done anything.
    _ = try pipeline.callers.caller(of: call)
    let new = add(call, machine)
    call.observer = new
    new.advance(.started)
  }

  func add(_ call: Call, _ machine: any ConcurrencyMachine) -> ConcurrencyCall {
    let new = ConcurrencyCall(pipeline.member.ids.next(), call, machine, in: self)
    calls[new.id] = new
    return new
  }

  // MARK: - Calls that last

  func remove(_ call: ConcurrencyCall) { calls[call.id] = nil }

  func retryLater(_ call: ConcurrencyCall) { retries.append(call) }

  // MARK: - Time

  /// One heartbeat interval has passed.
  func tick() {
    guard !calls.isEmpty else { return }
    for call in inOrder where call.isOverdue { call.end(GRPCStatus(.deadlineExceeded)) }
    let due = retries
    retries = []
    for call in due where calls[call.id] != nil { call.retry() }
  }

  func endLeaderlessObservers() {
    for call in inOrder where call.call.method == .observe && call.call.needsLeader {
      call.end(GRPCStatus(.noLeader))
    }
  }

  /// Ends what waits for others. A waiter first removes its key, since its client may not call again.
  func shutDown() {
    for call in inOrder { call.advance(.stopping) }
  }

  private var inOrder: [ConcurrencyCall] { calls.values.sorted { $0.id < $1.id } }
}
