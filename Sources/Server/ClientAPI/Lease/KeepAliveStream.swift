import ApusActors
import ApusBase
import ApusConfiguration
import ApusHTTP
import ApusScheduling
import EtcdAPI
import StoreActor

/// A client's keepalive stream. Its renewals run concurrently and are answered in order.
///
/// etcd's Go client renews all its leases on one stream. One at a time, a follower could serve
/// only one of them per round trip to the leader.
///
/// Like a watch, the stream outlives its token, because a client cannot replace the token of an
/// open call. etcd 3.7 checks it for each renewal (`checkLeaseRenew` in v3_server.go).
final class KeepAliveStream: CallObserver {
  /// Counts the renewals under way on all streams of a client server, to bound their memory.
  final class Budget {
    /// Enough to fill all batches that a follower has in flight.
    static let renewalsMax = Limits.renewalBatchesMax * Limits.renewalsPerBatch

    fileprivate(set) var renewals = 0
  }

  private static let retryInterval: Duration = .milliseconds(50)

  /// Holds one unit of the budget for as long as it exists.
  private final class Renewal {
    let lease: LeaseID
    let since: Instant
    /// Of the moment before the renewal, as in etcd.
    let revision: Int64
    let term: Term
    var result: RenewalResult?
    private let budget: Budget

    init(_ lease: LeaseID, _ pipeline: RequestPipeline, _ budget: Budget) {
      self.lease = lease
      self.budget = budget
      since = pipeline.member.now
      revision = pipeline.member.storeStatus.revision
      term = pipeline.member.storeStatus.appliedTerm
      budget.renewals += 1
    }

    deinit { budget.renewals -= 1 }
  }

  let id: UInt64
  let call: Call
  private let pipeline: RequestPipeline
  private unowned let service: LeaseService
  private let budget: Budget
  // Exclusivity checks are off for what every keepalive uses. Each is read or changed in one step.
  @exclusivity(unchecked) private var queue = FirstInFirstOut<LeaseID>()
  /// Begun and not answered yet, in the client's order.
  @exclusivity(unchecked) private var open = FirstInFirstOut<Renewal>()
  /// To be repeated at `retryAt`: there is no leader, or it did not answer.
  private var retries: [Renewal] = []
  private var retryAt = Instant.never
  /// The user whose token was valid at some time on this stream.
  private var login: AuthCaller?
  private var isPaused = false
  private var hasClientFinished = false

  init(id: UInt64, _ call: Call, _ service: LeaseService) {
    self.id = id
    self.call = call
    self.service = service
    pipeline = call.pipeline
    budget = service.renewalBudget
    login = pipeline.callers.tokenHolder(of: call)
  }

  func renew(_ lease: LeaseID) {
    if open.count == 0, queue.count == 0,
      let ttl = try? pipeline.leaseReads.renewAtOnce(lease, caller: caller())
    {
      let encoder = pipeline.member.encoder(term: pipeline.member.storeStatus.appliedTerm)
      return call.send(
        encoder.renewal(of: lease, ttl: ttl, revision: pipeline.member.storeStatus.revision))
    }
    queue.append(lease)
    beginQueued()
    guard queue.count > Limits.readWindow else { return }
    isPaused = true
    call.pauseReceiving()
  }

  /// The stream ends after the answers that are due.
  func clientFinished() {
    hasClientFinished = true
    finishIfDone()
  }

  func ended() {
    open = FirstInFirstOut()
    retries = []
    service.ended(self)
  }

  private func finishIfDone() {
    if hasClientFinished, open.count == 0, queue.count == 0 { call.finish(.ok) }
  }

  /// A stream may always have one renewal under way, so that other streams cannot starve it.
  private func beginQueued() {
    while open.count == 0 || budget.renewals < Budget.renewalsMax, !call.isOver,
      let lease = queue.popFirst()
    {
      let renewal = Renewal(lease, pipeline, budget)
      open.append(renewal)
      ask(renewal)
    }
  }

  /// The caller whose present permissions decide a renewal; nil if none are checked.
  private func caller() throws -> AuthCaller? {
    guard pipeline.member.storeStatus.auth.isEnabled else {
      return try pipeline.callers.caller(of: call)
    }
    // A lookup also extends the life of a simple token, which the client's other calls need.
    if login?.proof != .revision { login = pipeline.callers.tokenHolder(of: call) ?? login }
    if pipeline.member.settings.legacyCalls.contains(.leaseKeepAlive) { return nil }
    guard let login else {
      let caller = try pipeline.callers.caller(of: call)
      guard caller != .anonymous else { throw EtcdError.userEmpty }
      return caller
    }
    guard !pipeline.member.storeStatus.auth.hasDeleted(login) else {
      throw EtcdError.permissionDenied
    }
    return AuthCaller(established: login.name)
  }

  /// The leader renews; a follower forwards to it, and repeats that until the request times out.
  private func ask(_ renewal: Renewal) {
    do {
      let caller = try caller()
      guard !pipeline.member.isLeader else {
        return pipeline.leaseReads.readAsLeader(.leaseKeepAlive(renewal.lease), caller: caller) {
          self.answered(renewal, $0.asRenewal)
        }
      }
      guard pipeline.member.storeStatus.auth.isEnabled, caller != nil else {
        return askLeader(renewal)
      }
      // Permissions are checked here, where the caller is known; the leader knows only members.
      pipeline.leaseReads.askForRenewal(
        .leaseAccess(renewal.lease, .write), .leases, caller: caller
      ) { outcome in
        guard case .failure(let error) = outcome else { return self.askLeader(renewal) }
        self.complete(renewal, .failure(error))
      }
    } catch let error as EtcdError {
      complete(renewal, .failure(error))
    } catch {
      // The token is on its way to this member.
      retryLater(renewal)
    }
  }

  private func askLeader(_ renewal: Renewal) {
    guard pipeline.member.leader != 0, !pipeline.member.isLeader else { return retryLater(renewal) }
    pipeline.forwardedRenewals.renew(renewal.lease, for: call) { self.answered(renewal, $0) }
  }

  private func retryLater(_ renewal: Renewal) {
    guard !call.isOver else { return }
    if retries.isEmpty { retryAt = pipeline.member.now + Self.retryInterval }
    retries.append(renewal)
    service.scheduleRetry(of: self)
  }

  var waitsForRetry: Bool { !retries.isEmpty }

  func retry(leaderChanged: Bool) {
    guard leaderChanged || retryAt <= pipeline.member.now else { return }
    let due = retries
    retries = []
    for renewal in due where !call.isOver {
      if pipeline.member.now - renewal.since > pipeline.member.settings.requestTimeout {
        complete(renewal, .failure(pipeline.member.leader == 0 ? .noLeader : .timeout))
      } else {
        ask(renewal)
      }
    }
  }

  private func answered(_ renewal: Renewal, _ result: RenewalResult) {
    // The leader has changed or did not answer. `retry` reports a timeout when the time is up.
    if case .failure(.notPrimaryLessor) = result { return retryLater(renewal) }
    complete(renewal, result)
  }

  private func complete(_ renewal: Renewal, _ result: RenewalResult) {
    renewal.result = result
    sendResults()
    beginQueued()
    if isPaused, queue.count < Limits.readWindow / 2 {
      isPaused = false
      call.resumeReceiving()
    }
    finishIfDone()
  }

  /// Sends the results that no earlier renewal holds up. An error ends the stream in its turn.
  private func sendResults() {
    while !call.isOver, let first = open.popFirst() {
      switch first.result {
      case nil: return open.prepend(first)
      case .failure(let error):
        let client = login.map { call.clientName($0) } ?? call.clientName
        pipeline.legacyCalls.renewalFailed(call, of: client, with: error)
        call.fail(error)
      case .success(let ttl):
        let encoder = pipeline.member.encoder(term: first.term)
        call.send(encoder.renewal(of: first.lease, ttl: ttl, revision: first.revision))
      }
    }
  }
}
