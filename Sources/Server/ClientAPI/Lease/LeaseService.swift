import ApusActors
import ApusBase
import ApusCompatibility
import ApusHTTP
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// etcd's Lease service. Leases live and expire at the leader: others ask it.
final class LeaseService {
  private let pipeline: RequestPipeline
  let renewalBudget = KeepAliveStream.Budget()
  private var keepAlives = RequestTable<KeepAliveStream>()
  /// The IDs of the streams that have renewals to repeat.
  private var retrying: Set<UInt64> = []
  /// Those that have ended are removed with each tick.
  private var lookups: [LeaseLookup] = []

  init(_ pipeline: RequestPipeline) { self.pipeline = pipeline }

  func grant(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    var request = try Etcdserverpb_LeaseGrantRequest(copying: message)
    guard pipeline.space.hasSpace(for: Int64(QuotaCost.leaseGrantBytes)) else {
      return pipeline.space.refuse(call)
    }
    try pipeline.legacyCalls.admit(call)
    if request.id == 0 { request.id = pipeline.member.ids.nextLeaseID() }
    let payload: Bytes = try request.serializedBytes()
    try pipeline.writes.propose(.leaseGrant, payload, for: call, takesSpace: true)
  }

  func revoke(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_LeaseRevokeRequest(copying: message)
    guard pipeline.member.storeStatus.othersMaySkipPermissions else {
      return try pipeline.writes.propose(.leaseRevoke, message, for: call)
    }
    // Not every member checks the rights to the lease's keys when it applies this.
    let payload = Bytes(message)
    call.begin(.catchUp)
    let access = StoreRead.Kind.leaseAccess(request.id, .write)
    pipeline.reads.read(access, .linearizable, caller: try pipeline.callers.caller(of: call)) {
      outcome in
      if case .failure(let error) = outcome { return call.fail(error) }
      call.attempt { try self.pipeline.writes.propose(.leaseRevoke, payload, for: call) }
    }
  }

  func leases(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    guard pipeline.admission.admits(call, message, weight: AnswerWeight.list) else { return }
    try pipeline.reads.read(.leases, .local, for: call)
  }

  // MARK: - Remaining time

  func timeToLive(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_LeaseTimeToLiveRequest(copying: message)
    if request.keys, !pipeline.admission.admits(call, message, weight: AnswerWeight.list) { return }
    let lookup = LeaseLookup(request, for: call, caller: try pipeline.callers.caller(of: call))
    lookups.append(lookup)
    lookup.ask()
  }

  // MARK: - Keepalives

  func openKeepAlive(_ call: Call) {
    let stream = KeepAliveStream(id: pipeline.member.ids.next(), call, self)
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
    for stream in exchange(&retrying, with: []).sorted().compactMap({ keepAlives[$0] }) {
      stream.retry(leaderChanged: leaderChanged)
      if stream.waitsForRetry { scheduleRetry(of: stream) }
    }
  }

  func scheduleRetry(of stream: KeepAliveStream) { retrying.insert(stream.id) }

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
