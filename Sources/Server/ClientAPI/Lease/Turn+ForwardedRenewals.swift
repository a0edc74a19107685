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
struct ForwardedRenewals {
  fileprivate struct Renewal {
    let lease: LeaseID
    let call: Call
    let step: (RenewalResult) -> Void
  }

  /// Renewals that wait to be sent, and the IDs of the requests in flight.
  fileprivate struct Lane {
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

  fileprivate var batches = Lane(requestsMax: Limits.renewalBatchesMax)
  fileprivate var singles = Lane(requestsMax: Limits.singleRenewalsMax)
  fileprivate var leaderTakesBatches = true

  var hasUnsent: Bool { batches.canSend || singles.canSend }
}

extension Turn {
  /// Has the leader renew a lease. There must be a leader, and it must be another member.
  func forwardRenewal(
    of lease: LeaseID, for call: Call, then step: @escaping (RenewalResult) -> Void
  ) {
    forwarded.batches.queue.append(.init(lease: lease, call: call, step: step))
  }

  func sendRenewalsToLeader() {
    while forwarded.batches.canSend {
      let batch = forwarded.batches.take(atMost: Limits.renewalsPerBatch)
      if !forwarded.leaderTakesBatches {
        sendSingly(batch)
      } else if !batch.isEmpty {
        send(batch: batch)
      }
    }
    while forwarded.singles.canSend, let renewal = forwarded.singles.take(atMost: 1).first {
      send(single: renewal)
    }
  }

  /// Fails all forwarded renewals, so that their streams repeat them at the next leader. A leader
  /// that hangs would otherwise keep them for the whole request timeout, which is longer than many
  /// leases last. Renewing a lease twice does no harm.
  func recallForwardedRenewals() {
    var old = forwarded
    forwarded = ForwardedRenewals()
    for id in old.batches.requests.union(old.singles.requests).sorted() {
      fail(id, .notPrimaryLessor)
    }
    for renewal in old.batches.take(atMost: .max) + old.singles.take(atMost: .max) {
      renewal.step(.failure(.notPrimaryLessor))
    }
  }

  private func sendSingly(_ renewals: [ForwardedRenewals.Renewal]) {
    for renewal in renewals { forwarded.singles.queue.append(renewal) }
  }

  private func send(batch: [ForwardedRenewals.Renewal]) {
    let id = ids.next()
    forwarded.batches.requests.insert(id)
    let body = LeaseForwarding.encodeBatch(batch.map(\.lease))
    askLeader(LeaseForwarding.batchPath, body, id: id) { outcome in
      self.forwarded.batches.requests.remove(id)
      self.answered(batch, outcome)
    }
  }

  private func answered(_ batch: [ForwardedRenewals.Renewal], _ outcome: StoreReply.Outcome) {
    switch outcome {
    case .failure(.leaseNotFound):
      // Status 404, which for a batch means that the leader has no such endpoint.
      forwarded.leaderTakesBatches = false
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

  private func send(single renewal: ForwardedRenewals.Renewal) {
    let id = ids.next()
    forwarded.singles.requests.insert(id)
    var request = ProtobufWriter()
    request.field(1, signed: renewal.lease)
    askLeader(LeaseForwarding.renewalPath, request.bytes, id: id) { outcome in
      self.forwarded.singles.requests.remove(id)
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
