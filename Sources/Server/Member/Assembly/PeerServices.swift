import ApusActors
import ApusBackup
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusCompatibility
import ApusConfiguration
import ApusHTTP
import ApusIntegrity
import ApusPeerTransport
import EtcdAPI
import FoundationEssentials
import StoreActor
import SwiftProtobuf

/// A message to ``PeerServices``.
enum PeerServiceInput: Sendable {
  case request(PeerRequest)
  case answer(UInt64, StoreReply.Outcome)
}

/// Serves the peer port's HTTP endpoints, other than those for Raft messages.
actor PeerServices: InboxActor {
  enum Pending { case renewal, renewals, timeToLive, hash, promotion, downgrade, relayed }

  nonisolated let executor: any ActorExecutor
  nonisolated let inbox: Inbox<PeerServiceInput>
  let servers: ServerInboxes
  private let peers: PeerTransport
  private let store: KVStore
  private let wayBack: WayBackTarget
  private let backup: MemberBackup?
  private let cluster: ClusterID
  private let originHeaders: [HTTPField]
  private var pending: [UInt64: Pending] = [:]

  init(_ wiring: MemberWiring, _ store: KVStore, _ peers: PeerTransport) {
    cluster = wiring.storage.cluster
    originHeaders = wiring.storage.origin.map { [HTTPField(PeerState.originHeader, $0.hex)] } ?? []
    backup = wiring.backup
    wayBack = wiring.configuration.wayBack.target
    inbox = wiring.servicesInbox
    executor = wiring.loop
    servers = wiring.servers
    self.store = store
    self.peers = peers
  }

  func handle(_ input: PeerServiceInput) {
    switch input {
    case .request(let request): serve(request)
    case .answer(let id, let outcome): answer(id, outcome)
    }
  }

  private func serve(_ request: PeerRequest) {
    switch (request.path, request.method) {
    case ("/members", "GET"):
      respond(request.id, json: membersPage)
    case ("/version", "GET"):
      let versions = store.status.membership.versions
      respond(request.id, json: versions.json(server: wayBack.reportedVersion(in: versions)))
    case ("/downgrade/enabled", "GET"):
      pending[request.id] = .downgrade
      read(
        ForwardedRead(request: request.id, read: .nothing, demand: .linearizability))
    case (LeaseForwarding.renewalPath, "POST"): renew(request)
    case (LeaseForwarding.batchPath, "POST"): renewBatch(request)
    case (LeaseForwarding.timeToLivePath, "POST"): timeToLive(request)
    case (LeaderProgress.path, "GET"):
      guard let progress = backup?.status?.forFollowers else {
        return respond(request.id, 404, "this member is not writing a backup\n")
      }
      respond(request.id, 200, "text/plain; charset=utf-8", progress.encoded)
    case (HeldEntries.path, "GET"):
      guard let held = backup?.status?.held else {
        return respond(request.id, 404, "this member holds no entries for a backup\n")
      }
      respond(request.id, 200, "text/plain; charset=utf-8", held.encoded)
    case ("/members/hashkv", "GET"): hash(request)
    case ("/members", _), ("/version", _), ("/downgrade/enabled", _), ("/members/hashkv", _),
      (LeaseForwarding.renewalPath, _), (LeaseForwarding.batchPath, _),
      (LeaseForwarding.timeToLivePath, _):
      respond(request.id, 405, "Method Not Allowed\n")
    case (let path, "POST") where RelayedCall.covers(path): relay(request)
    case (let path, let method) where path.hasPrefix(Self.promotionPath):
      if method == "POST" {
        promote(request)
      } else {
        respond(request.id, 405, "Method Not Allowed\n")
      }
    default: respond(request.id, 404, "404 page not found\n")
    }
  }

  var membersPage: String {
    let members = store.status.membership.members.map {
      String(decoding: $0.encodedJSON(), as: UTF8.self)
    }
    return "[\(members.joined(separator: ","))]\n"
  }

  func expect(_ kind: Pending, for id: UInt64) { pending[id] = kind }

  func respond(_ id: UInt64, _ status: Int, _ text: String) {
    respond(id, status, "text/plain; charset=utf-8", Bytes(text.utf8))
  }

  func respond(_ id: UInt64, json: String) {
    respond(id, 200, "application/json", Bytes(json.utf8))
  }

  func respond(_ id: UInt64, _ status: Int, _ contentType: String, _ body: Bytes) {
    peers.respond(
      id: id, status: status,
      headers: [
        HTTPField("Content-Type", contentType), HTTPField("X-Etcd-Cluster-Id", cluster.hex),
      ] + originHeaders, body: body)
  }

  private func read(_ read: ForwardedRead) { servers.send(.forwarded(read)) }

  private func relay(_ request: PeerRequest) {
    pending[request.id] = .relayed
    servers.send(
      .relayed(
        RelayedCall(
          request: request.id, path: String(request.path.dropFirst(RelayedCall.prefix.count)),
          authorization: request.headers.first("Authorization"),
          address: request.headers.first(RelayedCall.addressHeader), message: request.body)))
  }

  // MARK: - Leases

  private func renew(_ request: PeerRequest) {
    guard let renewal = try? Etcdserverpb_LeaseKeepAliveRequest(serializedBytes: request.body)
    else {
      return respond(request.id, 400, "error unmarshalling request\n")
    }
    pending[request.id] = .renewal
    read(
      ForwardedRead(
        request: request.id, read: .leaseKeepAlive(renewal.id), demand: .leadership))
  }

  private func renewBatch(_ request: PeerRequest) {
    guard let leases = LeaseForwarding.decodeBatch(request.body) else {
      return respond(request.id, 400, "error unmarshalling request\n")
    }
    pending[request.id] = .renewals
    servers.send(.renewals(request: request.id, leases))
  }

  private func timeToLive(_ request: PeerRequest) {
    guard let asked = try? Etcdserverpb_LeaseInternalRequest(serializedBytes: request.body) else {
      return respond(request.id, 400, "error unmarshalling request\n")
    }
    let lease = asked.leaseTimeToLiveRequest
    pending[request.id] = .timeToLive
    read(
      ForwardedRead(
        request: request.id, read: .leaseTimeToLive(lease.id, keys: lease.keys),
        demand: .leadership))
  }

  private func hash(_ request: PeerRequest) {
    struct Question: Decodable {
      var revision: Int64?
      var computed: Bool?
    }
    // A member of another cluster may still list this address. If it got this store's hash, it
    // would conclude that its own data is corrupt.
    if let asker = request.headers.first("X-Etcd-Cluster-ID"), !asker.isEmpty,
      asker != cluster.hex
    {
      return respond(request.id, 412, "\(PeerRefusal.clusterMismatchText)\n")
    }
    // The same holds for the members that a forced start has left behind, which have this cluster's
    // ID. etcd does not say who asks.
    let membership = store.status.membership
    let sender = request.headers.first("X-Server-From").flatMap { MemberID($0, radix: 16) }
    if sender.map(membership.removed.contains) ?? !membership.abandoned.isEmpty {
      let refusal = PeerRefusal.abandonedSender
      return respond(request.id, refusal.status, "\(refusal.text)\n")
    }
    guard let asked = try? JSONDecoder().decode(Question.self, from: Data(request.body)) else {
      return respond(request.id, 400, "error unmarshalling request\n")
    }
    pending[request.id] = .hash
    read(
      ForwardedRead(
        request: request.id,
        read: .hashKV(revision: asked.revision ?? 0, isComputed: asked.computed ?? false),
        demand: .nothing))
  }

  private func answer(_ id: UInt64, _ outcome: StoreReply.Outcome) {
    guard let kind = pending.removeValue(forKey: id) else { return }
    do {
      switch outcome {
      case .failure(let error) where kind == .promotion: refusePromotion(id, error)
      case .failure(let error) where kind == .downgrade:
        respond(id, 500, "failed linearized read: \(error.message)\n")
      case .failure(let error) where kind == .relayed: respond(id, 400, error.relayed)
      case .failure(let error): refuse(id, error)
      case .message(let message): try answer(id, kind, message)
      }
    } catch {
      respond(id, 500, "\(error)\n")
    }
  }

  private func answer(_ id: UInt64, _ kind: Pending, _ message: Bytes) throws {
    switch kind {
    case .promotion: promoted(id)
    case .relayed, .renewals: respond(id, 200, "application/protobuf", message)
    case .downgrade:
      respond(id, 200, "\(store.status.membership.versions.isDowngrading)")
    case .renewal:
      var response = try Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: message)
      guard response.ttl > 0 else { return respond(id, 404, "lease not found\n") }
      response.header = .init()
      respond(id, 200, "application/protobuf", try response.serializedBytes())
    case .timeToLive:
      var inner = try Etcdserverpb_LeaseTimeToLiveResponse(serializedBytes: message)
      guard inner.ttl >= 0 || inner.grantedTtl > 0 else {
        return respond(id, 404, "lease not found\n")
      }
      inner.header = .init()
      let response = Etcdserverpb_LeaseInternalResponse.with {
        $0.leaseTimeToLiveResponse = inner
      }
      respond(id, 200, "application/protobuf", try response.serializedBytes())
    case .hash:
      let hash = try Etcdserverpb_HashKVResponse(serializedBytes: message)
      respond(
        id,
        json: "{\"header\":{\"cluster_id\":\(hash.header.clusterID),"
          + "\"member_id\":\(hash.header.memberID),\"revision\":\(hash.header.revision),"
          + "\"raft_term\":\(hash.header.raftTerm)},\"hash\":\(hash.hash),"
          + "\"compact_revision\":\(hash.compactRevision),\"hash_revision\":\(hash.hashRevision)}")
    }
  }

  private func refuse(_ id: UInt64, _ error: EtcdError) {
    switch error {
    case .leaseNotFound: respond(id, 404, "lease not found\n")
    case .timeoutWaitingForApply, .timeout:
      respond(id, 408, "waiting for node to catch up its applied index has timed out\n")
    case .compacted: respond(id, 400, "mvcc: required revision has been compacted\n")
    case .futureRevision: respond(id, 400, "mvcc: required revision is a future revision\n")
    default: respond(id, 400, "\(error.message)\n")
    }
  }
}
