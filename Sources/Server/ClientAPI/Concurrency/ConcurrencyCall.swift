import ApusBase
import ApusHTTP
import ApusScheduling
import EtcdAPI
import FoundationEssentials
import RaftActor
import StoreActor
import SwiftProtobuf

/// One call of the Lock or Election service: asks the store for what its machine wants, in its client's name.
///
/// It outlives the client's wait if what it did has to be taken back.
final class ConcurrencyCall: CallObserver {
  /// Life of the leases that are granted for calls that name none, in seconds.
  private static let grantedSeconds: Int64 = 60

  let id: UInt64
  let call: Call
  private let calls: ConcurrencyCalls
  private var machine: ConcurrencyMachine
  /// The watch stream that feeds it, known to the store only.
  private var watch: UInt64?
  /// The client reads too slowly: its watch has to wait.
  private var isBlocked = false
  /// Since when nobody waits for the answer; what the call did is being taken back.
  private var leftAt: Instant?
  private var isRemoved = false

  init(_ id: UInt64, _ call: Call, _ machine: ConcurrencyMachine, in calls: ConcurrencyCalls) {
    self.id = id
    self.call = call
    self.machine = machine
    self.calls = calls
  }

  private var turn: Turn { calls.turn }

  var isWaiting: Bool { machine.isWaiting }
  var isOverdue: Bool { leftAt == nil && (call.deadline ?? .never) <= turn.now }

  var isRepeatable: Bool {
    if case .acquire(let machine) = machine { machine.isRepeatable } else { false }
  }

  func isLeaving(_ key: Data) -> Bool {
    if case .acquire(let machine) = machine { machine.isLeaving(key) } else { false }
  }

  // MARK: - Events

  func advance(_ event: ConcurrencyEvent) {
    guard !isRemoved else { return }
    for action in machine.handle(event) where !isRemoved { perform(action) }
    if machine.isFinished { remove() }
  }

  /// Not later than one request might have been under way: by then the key may be in use again.
  func retry() {
    guard let leftAt else { return }
    if turn.now - leftAt < turn.settings.requestTimeout { advance(.retry) } else { remove() }
  }

  func ended() {
    guard leftAt == nil else { return }
    leftAt = turn.now
    advance(.cancelled)
  }

  func end(_ status: GRPCStatus) {
    call.finish(status)
    // As `finish` does, unless the call was over already.
    ended()
  }

  func becameWritable() {
    guard isBlocked else { return }
    isBlocked = false
    if let watch { turn.watchCommands.append(.ready(watch)) }
  }

  func remove() {
    guard !isRemoved else { return }
    isRemoved = true
    closeWatch()
    calls.remove(self)
  }

  // MARK: - Actions

  private func perform(_ action: ConcurrencyAction) {
    switch action {
    case .grantLease: grantLease()
    case .revoke(let lease):
      propose(.leaseRevoke, Etcdserverpb_LeaseRevokeRequest.with { $0.id = lease }) { _ in .revoked
      }
    case .write(let transaction):
      guard let checked = checked(transaction), hasSpace(for: QuotaCost.bytes(checked)) else {
        return
      }
      proposeWithinQuotas(transaction, checked)
    case .read(let transaction):
      guard let checked = checked(transaction), let caller = caller() else { return }
      turn.read(.txn(checked), .linearizable, caller: caller) { self.answered($0, Self.answer) }
    case .watch(let requests):
      watch = calls.openWatch(requests, for: self)
      if isBlocked, let watch { turn.watchCommands.append(.blocked(watch)) }
    case .unwatch: closeWatch()
    case .send(let message): send(message)
    case .reply(let message): call.reply(message)
    // These services are clients of the store: what they fail with has lost its code.
    case .fail(let error): call.finish(GRPCStatus(.unknown, error.message))
    case .retryLater: calls.retryLater(self)
    }
  }

  private func closeWatch() {
    guard let watch else { return }
    self.watch = nil
    calls.closeWatch(watch)
  }

  private func send(_ message: V3electionpb_LeaderResponse) {
    guard leftAt == nil else { return }
    call.send(message)
    guard !isBlocked, call.queuedBytes > Limits.watchQueueBytes else { return }
    isBlocked = true
    if let watch { turn.watchCommands.append(.blocked(watch)) }
  }

  private func grantLease() {
    guard hasSpace(for: QuotaCost.leaseGrantBytes) else { return }
    let request = Etcdserverpb_LeaseGrantRequest.with {
      $0.ttl = Self.grantedSeconds
      $0.id = turn.ids.nextLeaseID()
    }
    propose(.leaseGrant, request) { _ in .granted(request.id) }
  }

  // MARK: - Requests

  /// Checks a transaction as if a client had sent it: its keys are clients' words. nil if the machine was told that
  /// it is refused.
  private func checked(_ request: Etcdserverpb_TxnRequest) -> Txn? {
    let transaction = Txn(request)
    do throws(KVError) {
      try RequestValidation.validate(transaction, maxOps: turn.settings.maxTxnOps)
      return transaction
    } catch {
      advance(.failed(EtcdError(error)))
      return nil
    }
  }

  /// False if the machine is or will be told that there is none.
  private func hasSpace(for cost: Int) -> Bool {
    guard turn.hasSpace(for: Int64(cost)) else {
      turn.refuseForSpace(.step(nil) { self.answered($0, Self.answer) })
      return false
    }
    // An entry that everybody refuses is not worth its room in the log.
    guard cost == 0 || !turn.isUnderSpaceAlarm else {
      advance(.failed(.noSpace))
      return false
    }
    return true
  }

  private func proposeWithinQuotas(_ request: Etcdserverpb_TxnRequest, _ checked: Txn) {
    guard turn.quotas.concerns(checked) else { return propose(.txn, request, Self.answer) }
    guard let caller = caller() else { return }
    turn.quotas.admit(checked, for: call, by: caller) { [self] decision in
      switch decision {
      case .failure(let error): advance(.failed(error))
      case .success(let reservation):
        propose(.txn, request) { response in
          try withExtendedLifetime(reservation) { try Self.answer(response) }
        }
      }
    }
  }

  private func propose(
    _ kind: InternalRequestEnvelope.Kind, _ request: some SwiftProtobuf.Message,
    _ event: @escaping (Bytes) throws -> ConcurrencyEvent
  ) {
    guard let caller = caller() else { return }
    do {
      try turn.propose(kind, try request.serializedBytes(), caller: caller, asStepOf: call) {
        self.answered($0, event)
      }
    } catch {
      advance(.failed(error as? EtcdError ?? EtcdError(.internal, "\(error)")))
    }
  }

  /// Each request is made in the name of the call's client; nil if that failed, and the machine was told.
  private func caller() -> AuthCaller? {
    do {
      return try turn.caller(of: call)
    } catch {
      advance(.failed(error as? EtcdError ?? .invalidAuthToken))
      return nil
    }
  }

  private func answered(
    _ outcome: StoreReply.Outcome, _ event: (Bytes) throws -> ConcurrencyEvent
  ) {
    switch outcome {
    case .failure(let error): advance(.failed(error))
    case .message(let message):
      advance((try? event(message)) ?? .failed(.unexpectedAnswer))
    }
  }

  private static func answer(_ message: Bytes) throws -> ConcurrencyEvent {
    .answered(try Etcdserverpb_TxnResponse(serializedBytes: message))
  }
}
