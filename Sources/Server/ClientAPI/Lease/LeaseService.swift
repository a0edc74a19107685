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
    let caller = try turn.caller(of: call)
    guard !turn.isLeader else {
      let kind = StoreRead.Kind.leaseTimeToLive(request.id, keys: request.keys)
      return turn.readAsLeader(kind, for: call, caller: caller) { outcome in
        switch outcome {
        case .message(let message): call.reply(message)
        case .failure(let error): call.fail(error == .notPrimaryLessor ? .leaderChanged : error)
        }
      }
    }
    guard turn.leader != 0 else { throw EtcdError.noLeader }
    guard request.keys, turn.storeStatus.auth.isEnabled else {
      return try askLeader(call, request)
    }
    // Who may list a lease's keys is checked here, where the caller is known; the leader knows only members.
    turn.read(.leaseAccess(request.id, .read), .leases, caller: caller) { outcome in
      if case .failure(let error) = outcome { return call.fail(error) }
      call.attempt {
        guard self.turn.leader != 0 else { throw EtcdError.noLeader }
        try self.askLeader(call, request)
      }
    }
  }

  private func askLeader(_ call: Call, _ request: Etcdserverpb_LeaseTimeToLiveRequest) throws {
    let question = Etcdserverpb_LeaseInternalRequest.with { $0.leaseTimeToLiveRequest = request }
    let body: Bytes = try question.serializedBytes()
    turn.askLeader(LeaseForwarding.timeToLivePath, body, id: turn.ids.next()) { outcome in
      call.attempt { call.reply(try self.timeToLive(of: request.id, outcome)) }
    }
  }

  private func timeToLive(
    of lease: LeaseID, _ outcome: StoreReply.Outcome
  ) throws -> Etcdserverpb_LeaseTimeToLiveResponse {
    var response = Etcdserverpb_LeaseTimeToLiveResponse()
    switch outcome {
    case .failure(.leaseNotFound):
      response.id = lease
      response.ttl = -1
    case .failure(let error): throw error == .notPrimaryLessor ? .leaderChanged : error
    case .message(let message):
      guard let answer = try? Etcdserverpb_LeaseInternalResponse(serializedBytes: message) else {
        throw EtcdError.unreadableAnswer
      }
      response = answer.leaseTimeToLiveResponse
    }
    response.header = turn.header()
    return response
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

  /// Asks again for renewals that found no leader, or one that did not answer.
  ///
  /// - Parameter leaderChanged: without waiting any longer.
  func retryKeepAlives(leaderChanged: Bool = false) {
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
