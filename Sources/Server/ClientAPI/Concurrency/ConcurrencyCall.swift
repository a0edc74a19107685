import ApusBase
import ApusHTTP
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
  private var machine: any ConcurrencyMachine
  /// The watch stream that feeds it.
  private var watch: WatchStream?
  /// Nobody waits for the answer; what the call did is being taken back.
  private var hasLeft = false
  /// An observer receives values, so its watches depend on the permission of its user.
  private var watcher = WatchCaller.member
  private var mustRetry = false
  private var nextRetryAt = Instant.zero
  private var isRemoved = false

  init(_ id: UInt64, _ call: Call, _ machine: any ConcurrencyMachine, in calls: ConcurrencyCalls) {
    self.id = id
    self.call = call
    self.machine = machine
    self.calls = calls
  }

  private var pipeline: RequestPipeline { calls.pipeline }

  private var isOverdue: Bool { !hasLeft && (call.deadline ?? .never) <= pipeline.member.now }

  /// When ``tick()`` has work.
  var dueAt: Instant {
    guard !isRemoved else { return .never }
    return min(hasLeft ? .never : call.deadline ?? .never, mustRetry ? nextRetryAt : .never)
  }

  // MARK: - Events

  func advance(_ event: ConcurrencyEvent) {
    // A lock must not be granted to a client whose deadline has passed since the last tick.
    if isOverdue { end(GRPCStatus(.deadlineExceeded)) }
    guard !isRemoved else { return }
    if case .failed(let error) = event { call.audit?.cause = error }
    for action in machine.handle(event) where !isRemoved { perform(action) }
    if machine.isFinished { remove() }
  }

  /// Enforces the deadline, and repeats a clean-up that has failed, at most once per election timeout.
  func tick() {
    if isOverdue { end(GRPCStatus(.deadlineExceeded)) }
    let member = pipeline.member
    guard member.now >= nextRetryAt, exchange(&mustRetry, with: false) else { return }
    nextRetryAt = member.now + member.settings.electionTimeout
    advance(.retry(sparesFront: !member.allMembersRunApus))
  }

  func ended() {
    guard !hasLeft else { return }
    hasLeft = true
    advance(.cancelled)
  }

  func end(_ status: GRPCStatus) {
    call.finish(status)
    // As `finish` does, unless the call was over already.
    ended()
  }

  func becameWritable() { watch?.becameWritable() }

  private func remove() {
    guard !isRemoved else { return }
    isRemoved = true
    watch.take()?.ended()
    calls.remove(self)
  }

  // MARK: - Actions

  private func perform(_ action: ConcurrencyAction) {
    switch action {
    case .grantLease: grantLease()
    case .revoke(let lease):
      cleanUp(.leaseRevoke, Etcdserverpb_LeaseRevokeRequest.with { $0.id = lease })
    case .cleanUp(let transaction): cleanUp(.txn, transaction)
    case .write(let transaction):
      guard let checked = checked(transaction), hasSpace(for: QuotaCost.bytes(checked)) else {
        return
      }
      propose(.txn, transaction, writing: checked, Self.answer)
    case .read(let transaction):
      guard let checked = checked(transaction), let caller = caller() else { return }
      if call.method == .observe {
        watcher = .client(AuthCaller(established: caller.name, proof: caller.proof))
      }
      call.begin(pipeline.member.confirmationStep)
      pipeline.reads.read(.txn(checked), .linearizable, caller: caller) {
        self.answered($0, Self.answer)
      }
    case .watch(let requests): openWatch(requests)
    case .unwatch: watch.take()?.ended()
    case .send(let message): if !hasLeft { call.send(message) }
    case .reply(let message): call.reply(message)
    case .fail(.stopped):
      if machine is AcquireMachine { call.handBack() } else { call.fail(.stopped) }
    // These services are clients of the store: what they fail with has lost its code.
    case .fail(let error): call.finish(GRPCStatus(.unknown, error.message))
    case .retryLater:
      mustRetry = true
      calls.schedule(self)
    }
  }

  /// The watch continues a read that this member's store has answered, so it can miss nothing.
  private func openWatch(_ requests: [WatchCreate]) {
    let stream = calls.watches.open(call) { [self] message in
      guard let response = try? Etcdserverpb_WatchResponse(serializedBytes: message) else {
        preconditionFailure("unreadable watch response of the member's own store")
      }
      advance(response.canceled ? .historyLost : .changed(response))
    }
    watch = stream
    for request in requests { calls.watches.tell(.create(stream.id, request, watcher)) }
  }

  private func grantLease() {
    guard hasSpace(for: QuotaCost.leaseGrantBytes) else { return }
    let request = Etcdserverpb_LeaseGrantRequest.with {
      $0.ttl = Self.grantedSeconds
      $0.id = pipeline.member.ids.nextLeaseID()
    }
    propose(.leaseGrant, request, writing: nil) { _ in .granted(request.id) }
  }

  // MARK: - Requests

  /// Checks a transaction as if a client had sent it: its keys are clients' words. nil if the machine was told that
  /// it is refused.
  private func checked(_ request: Etcdserverpb_TxnRequest) -> Txn? {
    let transaction = Txn(request)
    do throws(KVError) {
      try RequestValidation.validate(transaction, maxOps: pipeline.member.settings.maxTxnOps)
      return transaction
    } catch {
      advance(.failed(EtcdError(error)))
      return nil
    }
  }

  /// False if the machine is or will be told that there is none.
  private func hasSpace(for cost: Int) -> Bool {
    guard pipeline.space.hasSpace(for: Int64(cost)) else {
      pipeline.space.refuse(.step(nil) { self.answered($0, Self.answer) })
      return false
    }
    // An entry that everybody refuses is not worth its room in the log.
    guard cost == 0 || !pipeline.member.isUnderSpaceAlarm else {
      advance(.failed(.noSpace))
      return false
    }
    return true
  }

  private func propose(
    _ kind: InternalRequestEnvelope.Kind, _ request: some SwiftProtobuf.Message,
    writing checked: Txn?, _ event: @escaping (Bytes) throws -> ConcurrencyEvent
  ) {
    let heir = (machine as? AcquireMachine)?.heir
    do {
      try (request.serializedBytes() as Bytes).withUnsafeBytes { message in
        try pipeline.writes.propose(kind, message, for: call, writing: checked) {
          self.answered($0, event)
        } onLateResult: { [calls, call] outcome in
          if let heir { calls.add(call, heir).answered(outcome, Self.answer) }
        }
      }
    } catch {
      advance(.failed(error as? EtcdError ?? .invalidAuthToken))
    }
  }

  /// Like the expiry of a lease, a clean-up runs as root and passes all quotas. The client's token
  /// may have expired while it waited, and only what the call itself has written is removed.
  private func cleanUp(_ kind: InternalRequestEnvelope.Kind, _ request: some SwiftProtobuf.Message)
  {
    let caller = pipeline.member.storeStatus.auth.isEnabled ? pipeline.callers.root : .anonymous
    // An etcd member grants a lock without writing its key again, and the client may soon get it
    // there. So a clean-up that cannot go at once fails, and its retries spare the front of the queue.
    let member = pipeline.member
    let sendBy = member.allMembersRunApus ? .never : member.now + member.settings.tickInterval
    do {
      try pipeline.writes.propose(
        kind, try request.serializedBytes(), caller: caller, sendBy: sendBy
      ) { outcome in
        switch outcome {
        case .message, .failure(.leaseNotFound): self.advance(.cleanedUp)
        case .failure: self.advance(.cleanUpFailed)
        }
      }
    } catch {
      advance(.cleanUpFailed)
    }
  }

  /// Every other request is made in the name of the call's client; nil if that failed, and the machine was told.
  private func caller() -> AuthCaller? {
    do {
      return try pipeline.callers.caller(of: call)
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
