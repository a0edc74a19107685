import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import StoreActor

/// A client's keepalive stream: renewals are answered one after the other, in order.
final class KeepAliveStream: CallObserver {
  /// Renewals that may wait before the next are not read.
  private static let queuedMax = 1000
  private static let retryInterval: Duration = .milliseconds(50)

  private struct Renewal {
    let lease: LeaseID
    let since: Instant
    /// Of the moment before the renewal, as in etcd.
    let revision: Int64
    let term: Term
  }

  let id: UInt64
  let call: Call
  private let turn: Turn
  private unowned let service: LeaseService
  private var queue = FirstInFirstOut<LeaseID>()
  private var current: Renewal?
  /// When to ask the leader again: there is none, or it did not answer.
  private var retryAt: Instant?
  private var hasClientFinished = false

  init(id: UInt64, _ call: Call, _ service: LeaseService) {
    self.id = id
    self.call = call
    self.service = service
    turn = call.turn
  }

  func renew(_ lease: LeaseID) {
    if current == nil, queue.count == 0 { return begin(lease) }
    queue.append(lease)
    if queue.count > Self.queuedMax { call.pauseReceiving() }
    next()
  }

  /// The stream ends after the answers that are due.
  func clientFinished() {
    hasClientFinished = true
    next()
  }

  func ended() {
    current = nil
    service.ended(self)
  }

  private func next() {
    guard current == nil, !call.isOver else { return }
    guard let lease = queue.popFirst() else {
      if hasClientFinished { call.finish(.ok) }
      return
    }
    begin(lease)
    if queue.count < Self.queuedMax / 2 { call.resumeReceiving() }
  }

  private func begin(_ lease: LeaseID) {
    current = Renewal(
      lease: lease, since: turn.now, revision: turn.storeStatus.revision,
      term: turn.storeStatus.appliedTerm)
    ask()
  }

  /// The leader renews; a follower asks it, and asks again until the request has taken too long.
  private func ask() {
    guard let current else { return }
    retryAt = nil
    do {
      let caller = try turn.caller(of: call)
      if turn.storeStatus.auth.isEnabled, caller == .anonymous { throw EtcdError.userEmpty }
      guard !turn.isLeader else {
        return turn.readAsLeader(.leaseKeepAlive(current.lease), caller: caller, then: answered)
      }
      guard turn.storeStatus.auth.isEnabled else { return askLeader() }
      // Rights are checked here, where the caller is known; the leader knows only members.
      turn.askForRenewal(.leaseAccess(current.lease, .write), .leases, caller: caller) { outcome in
        if case .failure(let error) = outcome { self.call.fail(error) } else { self.askLeader() }
      }
    } catch let error as EtcdError {
      call.fail(error)
    } catch {
      // The token is on its way to this member.
      retryAt = turn.now + Self.retryInterval
    }
  }

  private func askLeader() {
    guard let current else { return }
    guard turn.leader != 0, !turn.isLeader else {
      retryAt = turn.now + (turn.isLeader ? .zero : Self.retryInterval)
      return
    }
    var request = ProtobufWriter()
    request.field(1, signed: current.lease)
    turn.askLeader("/leases", request.bytes) { outcome in
      // A lease that the leader does not know is answered like one that has no time left.
      if case .failure(.leaseNotFound) = outcome { return self.answered(.message([])) }
      self.answered(outcome)
    }
  }

  var waitsForRetry: Bool { retryAt != nil }

  func retry(leaderChanged: Bool) {
    guard let current, let retryAt, leaderChanged || retryAt <= turn.now else { return }
    if turn.now - current.since > turn.settings.requestTimeout {
      call.fail(turn.leader == 0 ? .noLeader : .timeout)
    } else {
      ask()
    }
  }

  private func answered(_ outcome: StoreReply.Outcome) {
    guard let current else { return }
    switch outcome {
    case .failure(.notPrimaryLessor)
    where turn.now - current.since < turn.settings.requestTimeout:
      // The leader has changed under the request: ask the new one.
      retryAt = turn.now + Self.retryInterval
    case .failure(let error): call.fail(error)
    case .message(let message):
      guard let ttl = message.withUnsafeBytes({ try? ProtobufReader.int64(3, in: $0) }) else {
        return call.fail(.unreadableAnswer)
      }
      let encoder = turn.encoder(term: current.term)
      call.send(encoder.renewal(of: current.lease, ttl: ttl, revision: current.revision))
      self.current = nil
      next()
    }
  }
}
