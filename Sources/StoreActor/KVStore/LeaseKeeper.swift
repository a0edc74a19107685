import ApusBase
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf

/// Answers requests about leases, and at the leader proposes their expiry and checkpoints.
final class LeaseKeeper {
  private static let ticksBetweenLooks = 5
  private static let checkpointsPerEntry = 1000
  /// The field of a LeaseCheckpointRequest for the checkpoints of a handover. etcd skips it. It would
  /// store ordinary checkpoints, and by default never reset them (`Renew` in lessor.go).
  static let handoverField = 100
  /// Precedes those checkpoints, and holds the leader's applied index when it took them.
  static let handoverIndexField = 99

  private let store: StoreState
  private let shared: SharedLeases
  /// Keepalives of expired leases, which are answered when the revocation has been applied.
  private var expiring: [(id: UInt64, lease: LeaseID)] = []
  /// Keepalives that wait for a checkpoint of their lease to be cleared.
  private var awaitingCheckpoint: [(id: UInt64, lease: LeaseID)] = []
  /// For each lease, the proposals to clear its checkpoint that are not applied yet.
  private var pendingClears: [LeaseID: Int] = [:]
  /// The term whose first entry has to be applied before leases count down here.
  private var promotesAtTerm: Term?
  private var appliedTerm: Term

  init(_ store: StoreState, _ shared: SharedLeases) {
    self.store = store
    self.shared = shared
    appliedTerm = store.machine.appliedTerm
    shareAll()
  }

  /// Only the leader's leases count down, from the first entry of its term on.
  func roleChanged() {
    guard store.role.role != .leader else {
      promotesAtTerm = store.role.term
      return applied(term: store.machine.appliedTerm)
    }
    promotesAtTerm = nil
    if store.machine.lessor.isPrimary {
      store.machine.lessor.demote()
      shareAll()
    }
    // Only a leader can complete these keepalives.
    for waiting in expiring + awaitingCheckpoint { store.fail(waiting.id, .notPrimaryLessor) }
    expiring = []
    awaitingCheckpoint = []
    pendingClears = [:]
  }

  func applied(term: Term) {
    if promotesAtTerm == term { promote() }
    guard appliedTerm != term else { return }
    appliedTerm = term
    store.machine.lessor.termBegan()
  }

  private func promote() {
    promotesAtTerm = nil
    store.machine.lessor.promote(now: store.clock(), extend: store.settings.electionTimeout)
    shareAll()
  }

  func tick() {
    guard store.machine.lessor.isPrimary else { return }
    // Client servers wait while their renewals are taken in, so not many may pile up.
    shared.synchronize(&store.machine.lessor) { _, _, _ in }
    guard store.ticks % Self.ticksBetweenLooks == 0 else { return }
    proposeRevocations()
    proposeCheckpoints()
  }

  func shareAll() { shared.replaceAll(from: store.machine.lessor, term: store.role.term) }

  /// Updates the shared lease table. Called before any response or event reveals the change.
  func share(_ changed: [LeaseID]) {
    shared.synchronize(&store.machine.lessor) { lessor, table, _ in
      for id in changed { table.update(id, from: lessor) }
    }
  }

  /// Proposes the revocation of expired leases. The proposal is tied to the current term, so that a
  /// leader that was paused and deposed cannot revoke a lease that its successor has renewed.
  private func proposeRevocations() {
    let expired = shared.synchronize(&store.machine.lessor) { lessor, _, now in
      lessor.expired(now: now)
    }
    guard !expired.isEmpty else { return }
    let requests = expired.map { id in
      var writer = ProtobufWriter()
      writer.field(1, signed: id)
      return (InternalRequestEnvelope.Kind.leaseRevoke, writer.bytes)
    }
    store.host.measured(.expired(leases: requests.count))
    // Revoking as root deletes the lease's keys regardless of their permissions.
    let caller =
      store.machine.auth.isEnabled
      ? AuthCaller(username: "root", revision: store.machine.auth.revision) : .anonymous
    store.host.proposeAsLeader(store.role.term, caller, requests)
  }

  /// Periodically proposes the remaining TTL of long leases, so that a leader change does not reset
  /// them to their full TTL.
  ///
  /// Also proposes again to clear the checkpoints that keepalives are waiting for, because the
  /// first proposal may have been dropped.
  private func proposeCheckpoints() {
    let due = shared.synchronize(&store.machine.lessor) { lessor, table, now in
      let due = lessor.dueCheckpoints(now: now)
      for checkpoint in due { table.update(checkpoint.id, from: lessor) }
      return due
    }
    let cleared = Set(awaitingCheckpoint.map(\.lease)).sorted().map {
      LeaseCheckpoint(id: $0, remainingTTL: 0)
    }
    propose(due + cleared)
  }

  /// A new leader gives each lease its whole TTL again, unless it has a checkpoint.
  func prepareHandover() {
    propose(
      shared.synchronize(&store.machine.lessor) { lessor, table, now in
        // A clearing ahead of the checkpoint would let a keepalive pass that the checkpoint ignores.
        let due = lessor.checkpointAbandoned(now: now) { pendingClears[$0] != nil }
        for checkpoint in due { table.update(checkpoint.id, from: lessor) }
        return due
      }, field: Self.handoverField)
  }

  private func propose(_ checkpoints: [LeaseCheckpoint], field: Int = 1) {
    for start in stride(from: 0, to: checkpoints.count, by: Self.checkpointsPerEntry) {
      var request = ProtobufWriter()
      if field == Self.handoverField {
        request.field(Self.handoverIndexField, store.machine.applied)
      }
      for checkpoint in checkpoints[start...].prefix(Self.checkpointsPerEntry) {
        if checkpoint.remainingTTL == 0 { pendingClears[checkpoint.id, default: 0] += 1 }
        var item = ProtobufWriter()
        item.field(1, signed: checkpoint.id)
        item.field(2, signed: checkpoint.remainingTTL)
        request.field(field, always: item.bytes)
      }
      store.host.proposeAsLeader(store.role.term, .anonymous, [(.leaseCheckpoint, request.bytes)])
    }
  }

  func keepAlive(_ lease: LeaseID, id: UInt64) throws -> Bytes? {
    let outcome = shared.synchronize(&store.machine.lessor) { lessor, table, now in
      defer { table.update(lease, from: lessor) }
      return lessor.renew(lease, now: now)
    }
    switch outcome {
    case .renewed(let ttl):
      store.machine.counts.renewals += 1
      return renewal(of: lease, ttl: ttl)
    case .notFound: return renewal(of: lease, ttl: 0)
    case .expiredPendingRevoke:
      expiring.append((id, lease))
      return nil
    case .clearCheckpointFirst:
      // A leader that comes after this one would count from the checkpoint, and end the lease early.
      if pendingClears[lease] == nil {
        propose([LeaseCheckpoint(id: lease, remainingTTL: 0)])
      }
      awaitingCheckpoint.append((id, lease))
      return nil
    case .notPrimary: throw EtcdError.notPrimaryLessor
    }
  }

  private func renewal(of lease: LeaseID, ttl: Int64) -> Bytes {
    store.machine.responseEncoder.renewal(
      of: lease, ttl: ttl, revision: store.machine.kv.currentRevision)
  }

  /// Renews the leases whose keepalives waited for this.
  func checkpointsCleared(_ leases: [LeaseID]) {
    for lease in leases {
      pendingClears[lease] = pendingClears[lease].flatMap { $0 > 1 ? $0 - 1 : nil }
    }
    guard !awaitingCheckpoint.isEmpty else { return }
    let isCleared = Set(leases)
    let waiting = awaitingCheckpoint.filter { isCleared.contains($0.lease) }
    awaitingCheckpoint.removeAll { isCleared.contains($0.lease) }
    for (id, lease) in waiting {
      do {
        guard let message = try keepAlive(lease, id: id) else { continue }
        store.answer(id, message)
      } catch {
        store.fail(id, error as? EtcdError ?? .notPrimaryLessor)
      }
    }
  }

  /// The revocation that callers waited for is applied: the lease is gone.
  func revoked(_ lease: LeaseID) {
    pendingClears[lease] = nil
    if !awaitingCheckpoint.isEmpty { checkpointsCleared([lease]) }
    guard !expiring.isEmpty else { return }
    for waiting in expiring where waiting.lease == lease {
      store.answer(waiting.id, renewal(of: lease, ttl: 0))
    }
    expiring.removeAll { $0.lease == lease }
  }

  func list() throws -> Bytes {
    try Etcdserverpb_LeaseLeasesResponse.with {
      $0.header = store.machine.header()
      $0.leases = store.machine.lessor.leases.map { id in .with { $0.id = id } }
    }.serializedBytes()
  }

  func timeToLive(_ lease: LeaseID, withKeys: Bool) throws -> Bytes {
    let remaining = try shared.synchronize(&store.machine.lessor) { lessor, _, now in
      try lessor.timeToLive(lease, now: now)
    }
    let head: Bytes = try Etcdserverpb_LeaseTimeToLiveResponse.with {
      $0.header = store.machine.header()
      $0.id = lease
      $0.ttl = remaining?.remaining ?? -1
      $0.grantedTtl = remaining?.granted ?? 0
    }.serializedBytes()
    guard withKeys, remaining != nil, let keys = store.machine.lessor.sortedKeys(of: lease) else {
      return head
    }
    // swift-protobuf would need a copy of each key.
    var byteCount = head.count
    keys.visit { byteCount += FieldSize.content($0.count) }
    return FieldOutput.make(atMost: byteCount) { output in
      output.raw(head)
      keys.visit { output.bytes(5, $0) }
    }
  }
}
