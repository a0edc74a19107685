import ApusBase
import ApusHTTP
import EtcdAPI
import StoreActor
import SwiftProtobuf

/// One call of `LeaseTimeToLive`, which is repeated until a leader answers it.
///
/// Like etcd, it waits for a leader until the request times out (`waitLeader` in v3_server.go).
final class LeaseLookup {
  let call: Call
  private let request: Etcdserverpb_LeaseTimeToLiveRequest
  private let caller: AuthCaller
  private let deadline: Instant
  private var waitsForRetry = false
  /// The request that another member has yet to answer.
  private var forwardedID: UInt64?

  init(_ request: Etcdserverpb_LeaseTimeToLiveRequest, for call: Call, caller: AuthCaller) {
    self.request = request
    self.call = call
    self.caller = caller
    deadline = call.pipeline.member.deadline
  }

  private var pipeline: RequestPipeline { call.pipeline }

  func ask() {
    waitsForRetry = false
    call.begin(pipeline.member.isLeader ? .read : pipeline.member.confirmationStep)
    guard !pipeline.member.isLeader else {
      let kind = StoreRead.Kind.leaseTimeToLive(request.id, keys: request.keys)
      return pipeline.leaseReads.readAsLeader(kind, for: call, caller: caller) { outcome in
        switch outcome {
        case .message(let message): self.call.reply(message)
        case .failure(let error): self.failed(error)
        }
      }
    }
    guard request.keys, pipeline.member.storeStatus.auth.isEnabled else { return forward() }
    // The right to list a lease's keys is checked here, because the leader does not know the caller.
    pipeline.reads.read(.leaseAccess(request.id, .read), .leases, caller: caller) { outcome in
      if case .failure(let error) = outcome { self.failed(error) } else { self.forward() }
    }
  }

  func retry(leaderChanged: Bool) {
    // The previous leader may hang.
    if leaderChanged, let forwardedID { pipeline.pending.fail(forwardedID, .notPrimaryLessor) }
    guard waitsForRetry else { return }
    if pipeline.member.now >= deadline {
      call.fail(pipeline.member.leader == 0 ? .noLeader : .timeout)
    } else {
      ask()
    }
  }

  private func forward() {
    guard pipeline.member.leader != 0, !pipeline.member.isLeader else {
      return failed(.notPrimaryLessor)
    }
    let question = Etcdserverpb_LeaseInternalRequest.with { $0.leaseTimeToLiveRequest = request }
    let id = pipeline.member.ids.next()
    forwardedID = id
    call.attempt {
      pipeline.peers.askLeader(
        LeaseForwarding.timeToLivePath, try question.serializedBytes(), id: id, then: leaderAnswered
      )
    }
  }

  private func leaderAnswered(_ outcome: StoreReply.Outcome) {
    forwardedID = nil
    var response = Etcdserverpb_LeaseTimeToLiveResponse()
    switch outcome {
    case .failure(.leaseNotFound): (response.id, response.ttl) = (request.id, -1)
    case .failure(let error): return failed(error)
    case .message(let message):
      guard let answer = try? Etcdserverpb_LeaseInternalResponse(serializedBytes: message) else {
        return failed(.unreadableAnswer)
      }
      response = answer.leaseTimeToLiveResponse
    }
    response.header = pipeline.member.header()
    call.reply(response)
  }

  private func failed(_ error: EtcdError) {
    if error == .notPrimaryLessor { waitsForRetry = true } else { call.fail(error) }
  }
}
