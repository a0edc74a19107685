import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// etcd's Lease service. Leases live and expire at the leader: others ask it.
final class LeaseService {
  private let turn: Turn
  let renewalBudget = KeepAliveStream.Budget()
  private var keepAlives = RequestTable<KeepAliveStream>()
  /// Those that have ended are removed with each tick.
  private var lookups: [LeaseLookup] = []

  init(_ turn: Turn) { self.turn = turn }

  func grant(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    var request = try Etcdserverpb_LeaseGrantRequest(copying: message)
    guard turn.hasSpace(for: Int64(QuotaCost.leaseGrantBytes)) else {
      return turn.refuseForSpace(call)
    }
    try turn.requireUser(call)
    if request.id == 0 { request.id = turn.ids.nextLeaseID() }
    try turn.propose(.leaseGrant, try request.serializedBytes(), for: call, takesSpace: true)
  }

  func revoke(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_LeaseRevokeRequest(copying: message)
    guard turn.storeStatus.rules.forgetsRightsUnderAlarm, turn.storeStatus.auth.isEnabled else {
      return try turn.propose(.leaseRevoke, message, for: call)
    }
    // Not every member checks the rights to the lease's keys when it applies this.
    let payload = Bytes(message)
    let access = StoreRead.Kind.leaseAccess(request.id, .write)
    turn.read(access, .linearizable, caller: try turn.caller(of: call)) { outcome in
      if case .failure(let error) = outcome { return call.fail(error) }
      call.attempt { try self.turn.propose(.leaseRevoke, payload, for: call) }
    }
  }

  func leases(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    guard turn.admission.admits(call, message, weight: AnswerWeight.list) else { return }
    try turn.read(.leases, .local, for: call)
  }

  // MARK: - Remaining time

  func timeToLive(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_LeaseTimeToLiveRequest(copying: message)
    if request.keys, !turn.admission.admits(call, message, weight: AnswerWeight.list) { return }
    let lookup = LeaseLookup(request, for: call, caller: try turn.caller(of: call))
    lookups.append(lookup)
    lookup.ask()
  }

  // MARK: - Keepalives

  func openKeepAlive(_ call: Call) {
    let stream = KeepAliveStream(id: turn.ids.next(), call, self)
    call.observer = stream
    keepAlives.insert(stream, at: stream.id)
  }

  func ended(_ stream: KeepAliveStream) { _ = keepAlives.remove(stream.id) }

  func keepAlive(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    // What is unusual or damaged is for swift-protobuf.
    let lease =
      try (try? ProtobufReader.int64(1, in: message))
      ?? Etcdserverpb_LeaseKeepAliveRequest(copying: message).id
    (call.observer as? KeepAliveStream)?.renew(lease)
  }

  /// Asks again for renewals and lookups that found no leader, or one that did not answer.
  ///
  /// - Parameter leaderChanged: without waiting any longer.
  func retry(leaderChanged: Bool = false) {
    lookups.removeAll(where: \.call.isOver)
    for lookup in lookups { lookup.retry(leaderChanged: leaderChanged) }
    for stream in streams(where: \.waitsForRetry) { stream.retry(leaderChanged: leaderChanged) }
  }

  /// There has been no leader for long.
  func endLeaderless() {
    for stream in streams(where: \.call.needsLeader) { stream.call.fail(.noLeader) }
  }

  func shutDown() {
    for stream in streams(where: { _ in true }) { stream.call.fail(.stopped) }
  }

  private func streams(where condition: (KeepAliveStream) -> Bool) -> [KeepAliveStream] {
    keepAlives.filter(condition).map(\.value)
  }
}

extension EtcdError {
  static let unreadableAnswer = EtcdError(.internal, "unreadable answer of the leader")
}
