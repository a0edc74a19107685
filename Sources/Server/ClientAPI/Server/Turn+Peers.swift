import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// Requests that members forward to each other on behalf of their clients.
extension Turn {
  /// Forwards a lease request to the leader, using etcd's HTTP endpoints on the peer port.
  func askLeader(
    _ path: String, _ body: Bytes, id: UInt64, then step: @escaping (StoreReply.Outcome) -> Void
  ) {
    waiting.add(id, .step(nil, step), now: now, deadline: deadline)
    host.post(id: id, to: leader, path: path, body: body, headers: [])
  }

  func leaderAnswered(_ id: UInt64, status: Int?, _ body: Bytes) {
    let outcome: StoreReply.Outcome =
      switch status {
      case 200: .message(body)
      case 404: .failure(.leaseNotFound)
      case 408: .failure(.timeoutWaitingForApply)
      default: .failure(.notPrimaryLessor)
      }
    waiting.take(id)?.waiter.answer(outcome)
  }

  /// Serves a read that another member has forwarded.
  func serve(_ request: ForwardedRead) {
    let answer = { (outcome: StoreReply.Outcome) in
      self.host.answerPeer(request.request, outcome)
    }
    switch request.demand {
    case .leadership where !isLeader: answer(.failure(.notPrimaryLessor))
    case .leadership: readAsLeader(request.read, then: answer)
    case .linearizability: read(request.read, .linearizable, then: answer)
    case .nothing: read(request.read, .local, isLimited: false, then: answer)
    }
  }

  /// Renews a lease, or looks up its remaining time.
  ///
  /// A partitioned leader does not know the leases that its successor grants. So it reports a lease
  /// as missing only after a quorum has confirmed its leadership, because the lease's holder would
  /// then give up its locks.
  func readAsLeader(
    _ kind: StoreRead.Kind, for call: Call? = nil, caller: AuthCaller? = nil,
    then step: @escaping (StoreReply.Outcome) -> Void
  ) {
    let freshness = leaseFreshness
    func answered(_ outcome: StoreReply.Outcome) {
      guard freshness != .linearizable, outcome.deniesLease(askedBy: kind) else {
        return step(outcome)
      }
      read(kind, .linearizable, for: call, caller: caller, then: step)
    }
    if case .leaseKeepAlive = kind {
      askForRenewal(kind, freshness, caller: caller, then: answered)
    } else {
      read(kind, freshness, for: call, caller: caller, then: answered)
    }
  }

  /// Whether a leader must ask a quorum before it answers a request about a lease.
  ///
  /// It may have been deposed without knowing it. But its successor was elected after the last
  /// confirmation, and extends all leases by an election timeout, so renewals within that time hold.
  /// A new leader knows all leases only once an entry of its own term is applied (Raft, 5.4.2).
  var leaseFreshness: Freshness {
    isConfirmed(within: settings.electionTimeout) && storeStatus.appliedTerm >= raftStatus.term
      ? .leases : .linearizable
  }

  /// The confirmation is renewed early, so that keepalives do not have to wait for it.
  var shouldConfirmLeadership: Bool {
    isLeader && storeStatus.leaseCount > 0 && !isConfirmed(within: settings.electionTimeout / 3)
  }

  private func isConfirmed(within age: Duration) -> Bool {
    leaderConfirmedAt.map { host.now < $0 + age } ?? false
  }
}

extension StoreReply.Outcome {
  /// Whether the response says that the lease does not exist. Both response types have the TTL in
  /// field 3, which is then 0 for a keepalive and -1 otherwise.
  fileprivate func deniesLease(askedBy kind: StoreRead.Kind) -> Bool {
    guard case .message(let message) = self,
      let ttl = message.withUnsafeBytes({ try? ProtobufReader.int64(3, in: $0) })
    else { return false }
    return if case .leaseKeepAlive = kind { ttl == 0 } else { ttl < 0 }
  }
}
