import ApusBase
import EtcdAPI
import StoreActor

/// A batch of keepalives that a follower has forwarded to this leader.
final class ServedBatch {
  fileprivate let request: UInt64
  /// The keepalive of an expired lease waits until the lease is revoked, which can take seconds.
  /// At this time the batch is answered without it, so that it does not hold up living leases.
  fileprivate let deadline: Instant
  fileprivate var ttls: [Int64]
  fileprivate var openCount: Int
  fileprivate var isAnswered = false

  fileprivate init(request: UInt64, count: Int, deadline: Instant) {
    self.request = request
    self.deadline = deadline
    ttls = Array(repeating: LeaseForwarding.undecided, count: count)
    openCount = count
  }
}

extension Turn {
  /// Renews each lease exactly as if it had come in a request of its own.
  func serveBatch(_ request: UInt64, renewing leases: [LeaseID]) {
    guard isLeader else { return host.answerPeer(request, .failure(.notPrimaryLessor)) }
    let batch = ServedBatch(
      request: request, count: leases.count, deadline: now + settings.electionTimeout / 2)
    servedBatches.append(batch)
    for (position, lease) in leases.enumerated() {
      readAsLeader(.leaseKeepAlive(lease)) { outcome in
        if case .success(let ttl) = outcome.asRenewal { batch.ttls[position] = ttl }
        batch.openCount -= 1
        if batch.openCount == 0 { self.respond(to: batch) }
      }
    }
  }

  /// With each tick.
  func answerOverdueBatches() {
    for batch in servedBatches where batch.deadline <= now { respond(to: batch) }
    servedBatches.removeAll { $0.isAnswered }
  }

  private func respond(to batch: ServedBatch) {
    guard !batch.isAnswered else { return }
    batch.isAnswered = true
    host.answerPeer(batch.request, .message(LeaseForwarding.encodeBatch(batch.ttls)))
  }
}
