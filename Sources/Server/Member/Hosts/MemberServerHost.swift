import ApusActors
import ApusBase
import ApusClientAPI
import ApusHTTP
import ApusPeerTransport
import RaftActor
import StoreActor

/// The member, as its client servers see it.
struct MemberServerHost: ServerHost {
  let member: MemberID
  let raftNode: RaftNode
  let keyValueStore: KVStore
  let peers: PeerTransport
  let streamer: Inbox<StreamerInput>
  let services: Inbox<PeerServiceInput>
  let quota: Inbox<QuotaInput>
  let supervisor: Inbox<SupervisorInput>
  /// Writes the JSON of large answers.
  let jsonThread: ThreadExecutor
  let metricsThread: ThreadExecutor
  let servers: ServerInboxes
  let busy: ServersWithConnections

  var raft: Inbox<RaftInput> { raftNode.inbox }
  var store: Inbox<StoreInput> { keyValueStore.inbox }
  var raftStatus: RaftCore.Status { raftNode.status }
  var storeStatus: StoreStatus { keyValueStore.status }
  var leases: SharedLeases { keyValueStore.leases }
  var quotas: SharedQuotas { keyValueStore.settings.quotas }
  var load: SharedLoad { keyValueStore.settings.load }
  var now: Instant { .now }
  var unixTime: Int64 { WallClock.seconds }

  func post(id: UInt64, to member: MemberID, path: String, body: Bytes, headers: [HTTPField]) {
    peers.post(
      to: member, path: path, body: body, contentType: "application/protobuf", headers: headers,
      isFrequent: path == LeaseForwarding.renewalPath || path == LeaseForwarding.timeToLivePath
    ) { [servers] result in
      let response = try? result.get()
      servers.send(.peerResponse(id: id, status: response?.status, body: response?.body ?? []))
    }
  }

  func answerPeer(_ request: UInt64, _ outcome: StoreReply.Outcome) {
    services.send(.answer(request, outcome))
  }

  func quotaExceeded() {
    quota.send(.exceeded(alarmIsRaised: storeStatus.alarms.hasNoSpace(of: member)))
  }

  func runAside(_ thread: SideThread, _ work: @escaping @Sendable () -> Void) {
    switch thread {
    case .json: jsonThread.execute(work)
    case .metrics: metricsThread.execute(work)
    }
  }

  func connectionsEnded(of server: Int) {
    if busy.isLast(server) { supervisor.send(.connectionsIdle) }
  }
}
