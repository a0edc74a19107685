import ApusBase
import EtcdAPI
import StoreActor

/// A batch of keepalives that a follower has forwarded to this leader.
private final class ServedBatch {
  let request: UInt64
  /// The keepalive of an expired lease waits until the lease is revoked, which can take seconds.
  /// At this time the batch is answered without it, so that it does not hold up living leases.
  let deadline: Instant
  var ttls: [Int64]
  var openCount: Int
  var isAnswered = false

  init(request: UInt64, count: Int, deadline: Instant) {
    self.request = request
    self.deadline = deadline
    ttls = Array(repeating: LeaseForwarding.undecided, count: count)
    openCount = count
  }
}

/// Serves the batches of keepalives that followers forward to this leader.
final class ServedRenewals {
  private let member: MemberView
  private let leaseReads: LeaseReads
  /// The batches that may be unanswered.
  private var batches: [ServedBatch] = []

  init(_ member: MemberView, _ leaseReads: LeaseReads) {
    self.member = member
    self.leaseReads = leaseReads
  }

  /// Renews each lease exactly as if it had come in a request of its own.
  func serve(_ request: UInt64, renewing leases: [LeaseID]) {
    guard member.isLeader else {
      return member.host.answerPeer(request, .failure(.notPrimaryLessor))
    }
    let batch = ServedBatch(
      request: request, count: leases.count,
      deadline: member.now + member.settings.electionTimeout / 2)
    batches.append(batch)
    for (position, lease) in leases.enumerated() {
      func complete(_ result: RenewalResult) {
        if case .success(let ttl) = result { batch.ttls[position] = ttl }
        batch.openCount -= 1
        if batch.openCount == 0 { respond(to: batch) }
      }
      if let ttl = leaseReads.renewAtOnce(lease) {
        complete(.success(ttl))
      } else {
        leaseReads.readAsLeader(.leaseKeepAlive(lease)) { complete($0.asRenewal) }
      }
    }
  }

  /// Answers the batches whose deadline has passed.
  func tick() {
    for batch in batches where batch.deadline <= member.now { respond(to: batch) }
    batches.removeAll { $0.isAnswered }
  }

  private func respond(to batch: ServedBatch) {
    guard !batch.isAnswered else { return }
    batch.isAnswered = true
    member.host.answerPeer(batch.request, .message(LeaseForwarding.encodeBatch(batch.ttls)))
  }
}
