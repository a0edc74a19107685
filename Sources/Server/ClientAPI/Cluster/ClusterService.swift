import ApusBase
import ApusConfiguration
import EtcdAPI
import StoreActor
import SwiftProtobuf

/// etcd's Cluster service: who belongs to the cluster, and changes of that.
struct ClusterService {
  let pipeline: RequestPipeline
  let gate: MembershipGate

  func list(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_MemberListRequest(copying: message)
    guard request.linearizable else { return reply(call) }
    pipeline.reads.catchUp(for: call) { self.reply(call) }
  }

  func add(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_MemberAddRequest(copying: message)
    let urls = try PeerURLList.checked(request.peerUrls)
    try pipeline.callers.requireRoot(call)
    let record = MemberRecord(
      id: Identity.memberID(peerURLs: urls, addedAt: pipeline.member.host.unixTime), peerURLs: urls,
      isLearner: request.isLearner)
    submit(.add(record), for: call, added: record)
  }

  func remove(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let id = try Etcdserverpb_MemberRemoveRequest(copying: message).id
    submit(.remove(id, barsName: pipeline.member.settings.barsRemovedMembers), for: call)
  }

  func update(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_MemberUpdateRequest(copying: message)
    // etcd takes anything here, and its members stop for good when they apply what is no URL.
    _ = try PeerURLList.checked(request.peerUrls)
    submit(.update(MemberRecord(id: request.id, peerURLs: request.peerUrls)), for: call)
  }

  func promote(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    submit(.promote(try Etcdserverpb_MemberPromoteRequest(copying: message).id), for: call)
  }

  /// A client of another member wants a learner promoted.
  func promote(_ learner: MemberID, forPeer request: UInt64) {
    gate.submit(.promote(learner), for: nil) { [host = pipeline.member.host] outcome in
      switch outcome {
      case .success: host.answerPeer(request, .message([]))
      case .failure(let error): host.answerPeer(request, .failure(error))
      }
    }
  }

  private func submit(_ request: MembershipRequest, for call: Call, added: MemberRecord? = nil) {
    gate.submit(request, for: call) { outcome in
      call.attempt { reply(call, added: added, members: try outcome.get()) }
    }
  }

  // MARK: - Answers

  /// - Parameters:
  ///   - added: the member that the call has added.
  ///   - members: by default, those that this member knows.
  private func reply(_ call: Call, added: MemberRecord? = nil, members: [MemberRecord]? = nil) {
    let members = (members ?? pipeline.member.storeStatus.membership.members).map(
      Etcdserverpb_Member.init)
    // Answers about the cluster speak of no revision.
    var header = pipeline.member.header()
    header.revision = 0
    guard let added else {
      // The responses to a removal, an update and a promotion have the same fields as this one.
      return call.reply(
        Etcdserverpb_MemberListResponse.with { ($0.header, $0.members) = (header, members) })
    }
    call.reply(
      Etcdserverpb_MemberAddResponse.with {
        ($0.header, $0.member, $0.members) = (header, Etcdserverpb_Member(added), members)
      })
  }
}

extension Etcdserverpb_Member {
  init(_ record: MemberRecord) {
    self.init()
    id = record.id
    name = record.name
    peerUrls = record.peerURLs
    // A repeated URL marks the provisional listing of a first leader, which only its peers need.
    for url in record.clientURLs where !clientUrls.contains(url) { clientUrls.append(url) }
    isLearner = record.isLearner
  }
}
