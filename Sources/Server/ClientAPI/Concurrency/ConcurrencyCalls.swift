import ApusBase
import ApusHTTP
import EtcdAPI

/// All open calls of the Lock and Election services, and what those that have left still take back.
final class ConcurrencyCalls {
  let pipeline: RequestPipeline
  let watches: WatchService
  /// By id.
  private var calls: [UInt64: ConcurrencyCall] = [:]
  private var agenda = Agenda()

  init(_ pipeline: RequestPipeline, _ watches: WatchService) {
    self.pipeline = pipeline
    self.watches = watches
  }

  var isIdle: Bool { calls.isEmpty }

  func start(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let machine = try Self.machine(for: call.method, message)
    let weight = call.method == .leader ? AnswerWeight.value : 0
    guard pipeline.admission.admits(call, message, weight: weight) else { return }
    // A token that is not known yet parks the call before it has done anything.
    _ = try pipeline.callers.caller(of: call)
    let new = add(call, machine)
    call.observer = new
    new.advance(.started)
  }

  private static func machine(
    for method: APIMethod, _ message: UnsafeRawBufferPointer
  ) throws -> any ConcurrencyMachine {
    switch method {
    case .lock:
      let request = try V3lockpb_LockRequest(copying: message)
      return AcquireMachine(name: request.name, lease: request.lease, purpose: .lock)
    case .campaign:
      let request = try V3electionpb_CampaignRequest(copying: message)
      return AcquireMachine(
        name: request.name, lease: request.lease, purpose: .candidacy(value: request.value))
    case .unlock:
      return BriefMachine(.unlock(key: try V3lockpb_UnlockRequest(copying: message).key))
    case .proclaim: return BriefMachine(.proclaim(try .init(copying: message)))
    case .resign: return BriefMachine(.resign(try .init(copying: message)))
    case .leader, .observe:
      let name = try V3electionpb_LeaderRequest(copying: message).name
      return method == .leader ? BriefMachine(.leader(name: name)) : ObserveMachine(name: name)
    default: preconditionFailure("\(method) belongs to another service")
    }
  }

  func add(_ call: Call, _ machine: any ConcurrencyMachine) -> ConcurrencyCall {
    let new = ConcurrencyCall(pipeline.member.ids.next(), call, machine, in: self)
    calls[new.id] = new
    schedule(new)
    return new
  }

  // MARK: - Calls that last

  func remove(_ call: ConcurrencyCall) {
    calls.removeAndShrink(call.id)
    agenda.remove(call.id)
  }

  // MARK: - Time

  func schedule(_ call: ConcurrencyCall) { agenda.schedule(call.id, at: call.dueAt) }

  /// One heartbeat interval has passed.
  func tick() {
    for call in agenda.takeDue(now: pipeline.member.now).compactMap({ calls[$0] }) {
      call.tick()
      schedule(call)
    }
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
