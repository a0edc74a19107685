import ApusBase
import ApusScheduling
import EtcdAPI
import StoreActor

/// A lease's new TTL, which is 0 if the lease does not exist.
typealias RenewalResult = Result<Int64, EtcdError>

/// The keepalives of all streams of a follower, on their way to the leader.
///
/// Keepalives that arrive while the batches in flight are at their limit join the next batch. So
/// batches grow with the load and the round trip, and the number of connections does not.
final class ForwardedRenewals {
  private struct Renewal {
    let lease: LeaseID
    let call: Call
    let step: (RenewalResult) -> Void
  }

  /// Renewals that wait to be sent, and the IDs of the requests in flight.
  private struct Lane {
    let requestsMax: Int
    var queue = FirstInFirstOut<Renewal>()
    var requests: Set<UInt64> = []

    var canSend: Bool { queue.count > 0 && requests.count < requestsMax }

    /// Drops renewals whose client has gone.
    mutating func take(atMost count: Int) -> [Renewal] {
      var taken: [Renewal] = []
      while taken.count < count, let renewal = queue.popFirst() {
        if !renewal.call.isOver { taken.append(renewal) }
      }
      return taken
    }
  }

  private let member: MemberView
  private let pending: PendingRequests
  private let peers: PeerRequests
  // Exclusivity checks are off for what every loop iteration uses. Each is read or changed in one step.
  @exclusivity(unchecked) private var batches = Lane(requestsMax: Limits.renewalBatchesMax)
  @exclusivity(unchecked) private var singles = Lane(requestsMax: Limits.singleRenewalsMax)
  private var leaderTakesBatches = true

  init(_ member: MemberView, _ pending: PendingRequests, _ peers: PeerRequests) {
    self.member = member
    self.pending = pending
    self.peers = peers
  }

  /// Has the leader renew a lease. There must be a leader, and it must be another member.
  func renew(
    _ lease: LeaseID, for call: Call, then step: @escaping (RenewalResult) -> Void
  ) {
    batches.queue.append(.init(lease: lease, call: call, step: step))
  }

  func flush() {
    while batches.canSend {
      let batch = batches.take(atMost: Limits.renewalsPerBatch)
      if !leaderTakesBatches {
        sendSingly(batch)
      } else if !batch.isEmpty {
        send(batch: batch)
      }
    }
    while singles.canSend, let renewal = singles.take(atMost: 1).first {
      send(single: renewal)
    }
  }

  /// Fails all forwarded renewals, so that their streams repeat them at the next leader. A leader
  /// that hangs would otherwise keep them for the whole request timeout, which is longer than many
  /// leases last. Renewing a lease twice does no harm.
  func recall() {
    var old = (batches: batches, singles: singles)
    batches = Lane(requestsMax: batches.requestsMax)
    singles = Lane(requestsMax: singles.requestsMax)
    leaderTakesBatches = true
    for id in old.batches.requests.union(old.singles.requests).sorted() {
      pending.fail(id, .notPrimaryLessor)
    }
    for renewal in old.batches.take(atMost: .max) + old.singles.take(atMost: .max) {
      renewal.step(.failure(.notPrimaryLessor))
    }
  }

  private func sendSingly(_ renewals: [Renewal]) {
    for renewal in renewals { singles.queue.append(renewal) }
  }

  private func send(batch: [Renewal]) {
    let id = member.ids.next()
    batches.requests.insert(id)
    let body = LeaseForwarding.encodeBatch(batch.map(\.lease))
    peers.askLeader(LeaseForwarding.batchPath, body, id: id) { outcome in
      self.batches.requests.remove(id)
      self.answered(batch, outcome)
    }
  }

  private func answered(_ batch: [Renewal], _ outcome: StoreReply.Outcome) {
    switch outcome {
    case .failure(.leaseNotFound):
      // Status 404, which for a batch means that the leader has no such endpoint.
      leaderTakesBatches = false
      sendSingly(batch)
    case .failure(let error): for renewal in batch { renewal.step(.failure(error)) }
    case .message(let body):
      guard let ttls = LeaseForwarding.decodeBatch(body), ttls.count == batch.count else {
        return answered(batch, .failure(.unreadableAnswer))
      }
      for (renewal, ttl) in zip(batch, ttls) {
        if ttl == LeaseForwarding.undecided {
          sendSingly([renewal])
        } else {
          renewal.step(.success(ttl))
        }
      }
    }
  }

  private func send(single renewal: Renewal) {
    let id = member.ids.next()
    singles.requests.insert(id)
    var request = ProtobufWriter()
    request.field(1, signed: renewal.lease)
    peers.askLeader(LeaseForwarding.renewalPath, request.bytes, id: id) { outcome in
      self.singles.requests.remove(id)
      renewal.step(outcome.asRenewal)
    }
  }
}

extension StoreReply.Outcome {
  /// For the answer to a keepalive, from the store or from the leader.
  var asRenewal: RenewalResult {
    switch self {
    case .failure(.leaseNotFound): .success(0)
    case .failure(let error): .failure(error)
    case .message(let message):
      message.withUnsafeBytes { try? ProtobufReader.int64(3, in: $0) }.map { .success($0) }
        ?? .failure(.unreadableAnswer)
    }
  }
}
