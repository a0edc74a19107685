import ApusBase
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf

extension KVStore {
  /// Only the leader's leases count down, from the first entry of its term on.
  func roleChanged(_ state: RaftCore.SoftState) {
    role = state
    if state.role == .leader {
      promotesAtTerm = state.term
      if machine.appliedTerm == state.term { promoteLessor() }
    } else {
      promotesAtTerm = nil
      if machine.lessor.isPrimary {
        machine.lessor.demote()
        shareAllLeases()
      }
      // Nobody here learns of what these callers wait for as a leader would.
      for waiting in expiring + awaitingCheckpoint {
        replies.append(
          StoreReply(id: waiting.id, outcome: .failure(.notPrimaryLessor)))
      }
      expiring = []
      awaitingCheckpoint = []
    }
  }

  func promoteLessor() {
    promotesAtTerm = nil
    machine.lessor.promote(now: clock(), extend: settings.electionTimeout)
    shareAllLeases()
  }

  func shareAllLeases() { leases.replaceAll(from: machine.lessor, term: role.term) }

  /// Before anybody is told of the entry that has changed them.
  func share(_ changed: [LeaseID]) {
    leases.synchronize(&machine.lessor) { lessor, shared, _ in
      for id in changed { shared.update(id, from: lessor) }
    }
  }

  /// Puts the end of leases whose time is up into the log, under the term that saw them expire: a
  /// leader that was paused and deposed meanwhile cannot end a lease that its successor renewed.
  func proposeRevocations() {
    guard machine.lessor.isPrimary else { return }
    let expired = leases.synchronize(&machine.lessor) { lessor, _, now in lessor.expired(now: now) }
    guard !expired.isEmpty else { return }
    let requests = expired.map { id in
      var writer = ProtobufWriter()
      writer.field(1, signed: id)
      return (InternalRequestEnvelope.Kind.leaseRevoke, writer.bytes)
    }
    host.measured(.expired(leases: requests.count))
    // Under root's name: the keys of an expired lease go, whoever may write them.
    let caller =
      machine.auth.isEnabled
      ? AuthCaller(username: "root", revision: machine.auth.revision) : .anonymous
    host.proposeAsLeader(role.term, caller, requests)
  }

  /// Puts the remaining time of long leases into the log now and then, so that a change of leader does
  /// not give them all of it again.
  ///
  /// Also asks once more for the checkpoints that keepalives want to be taken back: the first request
  /// may have been dropped.
  func proposeCheckpoints() {
    guard machine.lessor.isPrimary else { return }
    let due = leases.synchronize(&machine.lessor) { lessor, shared, now in
      let due = lessor.dueCheckpoints(now: now)
      for checkpoint in due { shared.update(checkpoint.id, from: lessor) }
      return due
    }
    let cleared = Set(awaitingCheckpoint.map(\.lease)).sorted().map {
      LeaseCheckpoint(id: $0, remainingTTL: 0)
    }
    propose(due + cleared)
  }

  private func propose(_ checkpoints: [LeaseCheckpoint]) {
    guard !checkpoints.isEmpty else { return }
    var request = ProtobufWriter()
    for checkpoint in checkpoints {
      var item = ProtobufWriter()
      item.field(1, signed: checkpoint.id)
      item.field(2, signed: checkpoint.remainingTTL)
      request.field(1, always: item.bytes)
    }
    host.proposeAsLeader(role.term, .anonymous, [(.leaseCheckpoint, request.bytes)])
  }

  func keepAlive(_ lease: LeaseID, id: UInt64) throws -> Bytes? {
    let outcome = leases.synchronize(&machine.lessor) { lessor, shared, now in
      defer { shared.update(lease, from: lessor) }
      return lessor.renew(lease, now: now)
    }
    switch outcome {
    case .renewed(let ttl):
      machine.counts.renewals += 1
      return renewal(of: lease, ttl: ttl)
    case .notFound: return renewal(of: lease, ttl: 0)
    case .expiredPendingRevoke:
      expiring.append((id, lease))
      return nil
    case .clearCheckpointFirst:
      // A leader that comes after this one would count from the checkpoint, and end the lease early.
      if !awaitingCheckpoint.contains(where: { $0.lease == lease }) {
        propose([LeaseCheckpoint(id: lease, remainingTTL: 0)])
      }
      awaitingCheckpoint.append((id, lease))
      return nil
    case .notPrimary: throw EtcdError.notPrimaryLessor
    }
  }

  private func renewal(of lease: LeaseID, ttl: Int64) -> Bytes {
    machine.responseEncoder.renewal(of: lease, ttl: ttl, revision: machine.kv.currentRevision)
  }

  /// Renews the leases whose keepalives waited for this.
  func renewCheckpointed(_ leases: [LeaseID]) {
    guard !awaitingCheckpoint.isEmpty else { return }
    let isCleared = Set(leases)
    let waiting = awaitingCheckpoint.filter { isCleared.contains($0.lease) }
    awaitingCheckpoint.removeAll { isCleared.contains($0.lease) }
    for (id, lease) in waiting {
      do {
        guard let message = try keepAlive(lease, id: id) else { continue }
        replies.append(StoreReply(id: id, outcome: .message(message)))
      } catch {
        fail(id, error as? EtcdError ?? .notPrimaryLessor)
      }
    }
  }

  /// The revocation that callers waited for is applied: the lease is gone.
  func answerExpired(_ lease: LeaseID) {
    if !awaitingCheckpoint.isEmpty { renewCheckpointed([lease]) }
    guard !expiring.isEmpty else { return }
    for waiting in expiring where waiting.lease == lease {
      replies.append(StoreReply(id: waiting.id, outcome: .message(renewal(of: lease, ttl: 0))))
    }
    expiring.removeAll { $0.lease == lease }
  }

  func timeToLive(_ lease: LeaseID, withKeys: Bool) throws -> Bytes {
    let remaining = try leases.synchronize(&machine.lessor) { lessor, _, now in
      try lessor.timeToLive(lease, now: now)
    }
    return try Etcdserverpb_LeaseTimeToLiveResponse.with {
      $0.header = machine.header()
      $0.id = lease
      $0.ttl = remaining?.remaining ?? -1
      $0.grantedTtl = remaining?.granted ?? 0
      if withKeys, remaining != nil {
        $0.keys = (machine.lessor.keys(of: lease) ?? []).map { .init($0) }
      }
    }.serializedBytes()
  }
}
