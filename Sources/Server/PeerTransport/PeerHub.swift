import ApusActors
import ApusBase
import ApusCompatibility
import ApusHTTP
import ApusObservability
import ApusTLS
import RaftActor

/// What reaches the transport from other threads and actors.
enum PeerInput: Sendable {
  case command(PeerCommand)
  case respond(id: UInt64, status: Int, headers: [HTTPField], body: Bytes)
  case snapshotFile(token: UInt64, SnapshotFile.Event)
  case snapshotPiece(token: UInt64, SnapshotSender.Piece)
}

/// The state of a ``PeerTransport``: its peers, its connections, and the messages that are batched
/// until the end of the event loop iteration.
///
/// The actor, the streams' callbacks and the loop's hook all call it on the loop thread.
final class PeerHub {
  /// Links and connections are looked after this often.
  private static let tickInterval: Duration = .milliseconds(100)
  /// Senders that are not members, kept so that answers can reach them.
  private static let remotesMax = 32
  private static let snapshotReceiversMax = 4
  private static let requestsPendingMax = 4096
  private static let refusalLogInterval: Duration = .seconds(5)

  private struct Remote {
    let id: MemberID
    var urls: [String]
    let addresses: PeerAddresses
    let pipeline: PeerPipeline
  }

  let configuration: PeerConfiguration
  let host: any PeerHost
  let metrics: PeerMetrics
  private let logger: EtcdLogger
  let loop: EventLoop
  /// Sends an input to the transport from another thread.
  let post: @Sendable (PeerInput) -> Void
  /// Headers of every Raft request, of every answer to one, and of other requests.
  private(set) var raftHeaders: [HTTPField] = []
  /// etcd ignores the status of a response without a version header (rafthttp/stream.go, `dial`),
  /// so without one a removed member would never learn of its removal.
  let answerHeaders: [HTTPField]
  private let clusterHeaders: [HTTPField]
  private var router: PeerRouter
  private let scratch = TLSScratch()
  private var isCongested = false
  private var peerVersionMin: Release { didSet { requireVersion() } }
  private var excludesOlderPeers = false { didSet { requireVersion() } }

  private var listeners: [Listener] = []
  private var timer: LoopTimer?
  // Exclusivity checks are off for the marked properties, because every loop iteration accesses
  // them. This is safe because no code that runs during an access uses them.
  /// Ascending by id.
  @exclusivity(unchecked) private var peers: [RemotePeer] = []
  private var remotes: [Remote] = []
  private var removed: Set<MemberID> = []
  private var abandoned: Set<MemberID> = []
  private var connections: [UInt64: PeerServerConnection] = [:]
  private var lastConnection: UInt64 = 0
  private var pendingRequests: [UInt64: (connection: UInt64, slot: UInt64)] = [:]
  private var lastRequest: UInt64 = 0
  private var snapshotReceivers: [UInt64: SnapshotReceiver] = [:]
  private var lastSnapshotReceiver: UInt64 = 0
  private var fileExecutor: ThreadExecutor?
  private var pieceReaders: [UInt64: (SnapshotSender.Piece) -> Void] = [:]
  private var lastPiece: UInt64 = 0
  @exclusivity(unchecked) private var received: [Message] = []
  /// Whether a message or a tick may have added to a stream since the last flush.
  private var hasOutput = false
  private var refusalLogDue: Instant = .zero
  private var isStopped = false

  init(
    configuration: PeerConfiguration, host: any PeerHost, metrics: PeerMetrics, log: EtcdLogger,
    loop: EventLoop, post: @escaping @Sendable (PeerInput) -> Void
  ) {
    self.configuration = configuration
    self.host = host
    self.metrics = metrics
    logger = log
    self.loop = loop
    self.post = post
    router = PeerRouter(id: configuration.id, clusterID: configuration.clusterID)
    clusterHeaders = [HTTPField("X-Etcd-Cluster-ID", configuration.clusterID.hex)]
    answerHeaders = clusterHeaders + [HTTPField("X-Server-Version", Release.ownRules.description)]
    peerVersionMin = configuration.peerVersionMin
    requireVersion()
  }

  /// The router refuses an older peer's requests, and the header makes that peer refuse this member's
  /// (`checkVersionCompatibility` in etcd's server/etcdserver/api/rafthttp/util.go).
  private func requireVersion() {
    router.peerVersionMin = excludesOlderPeers ? .ownVersion : peerVersionMin
    raftHeaders = [
      HTTPField("X-Server-From", configuration.id.hex),
      HTTPField("X-Server-Version", Release.ownRules.description),
      HTTPField("X-Min-Cluster-Version", router.peerVersionMin.description),
      HTTPField("X-Etcd-Cluster-ID", configuration.clusterID.hex),
      HTTPField("X-PeerURLs", configuration.advertisedURLs.joined(separator: ",")),
    ]
    for peer in peers { peer.closeStreamsIfExcluded() }
  }

  /// Whether even the open streams with a peer of this version must end.
  func excludes(_ version: Release) -> Bool { excludesOlderPeers && version < .ownVersion }

  /// The time of the monotonic clock.
  var now: Instant { .now }

  func connect(to url: PeerURL, completion: @escaping Connector.Completion) -> Connector {
    configuration.dialing.connect(
      to: url.address, serverName: url.isSecure ? url.host : nil,
      timeout: configuration.dialTimeout, handshakeTimeout: configuration.handshakeTimeout,
      loop: loop, scratch: scratch, completion: completion)
  }

  /// Writes a line to the server log, with the fields in the given order.
  func log(
    _ level: LogLevel, _ message: String, _ fields: [(String, String)], file: String = #fileID,
    line: UInt = #line
  ) {
    logger.sink.write(
      level: level, logger: logger.name, file: file, line: line, message: message
    ) {
      for (key, value) in fields { $0.add(key, value) }
    }
  }

  // MARK: Life

  /// Opens the listeners and starts the clock.
  /// - Returns: the ports in use, in the order of the listen addresses.
  func open() throws(ListenError) -> [UInt16] {
    let addresses =
      configuration.secureListeners?() ?? configuration.listen.map { SecuredAddress(address: $0) }
    for address in addresses {
      do throws(ListenError) {
        listeners.append(
          try Listener.listen(
            on: address.address, loop: loop, security: address.security
          ) { [weak self] connection in
            guard let self else { return connection.close() }
            accept(connection)
          })
      } catch {
        for listener in listeners { listener.close() }
        listeners = []
        throw error
      }
    }
    loop.onTurnEnd { self.endTurn() }
    let timer = LoopTimer(loop: loop) { [weak self] in self?.tick() }
    timer.schedule(
      after: Self.tickInterval, every: Self.tickInterval)
    self.timer = timer
    return listeners.map(\.boundPort)
  }

  func stop() {
    guard !isStopped else { return }
    endTurn()
    isStopped = true
    timer?.cancel()
    for listener in listeners { listener.close() }
    for peer in peers { peer.stop() }
    peers = []
    for remote in remotes { remote.pipeline.stop() }
    remotes = []
    for connection in connections.values { connection.close() }
    for receiver in snapshotReceivers.values { receiver.abort() }
    // It has at most a few queued megabytes to finish.
    fileExecutor?.stop()
    fileExecutor = nil
    pieceReaders = [:]
  }

  private func tick() {
    let now = now
    hasOutput = true
    for peer in peers { peer.tick(now: now) }
    for remote in remotes { remote.pipeline.tick(now: now) }
    for connection in connections.values { connection.tick(now: now) }
    if peers.contains(where: { $0.isGraceOver(now: now) }) {
      for peer in peers where peer.isGraceOver(now: now) {
        peer.stop()
        log(
          .info, "removed remote peer",
          [("local-member-id", configuration.id.hex), ("removed-remote-peer-id", peer.id.hex)])
      }
      peers.removeAll { $0.isGraceOver(now: now) }
    }
  }

  /// Delivers the messages received in this event loop iteration, and flushes the outgoing ones.
  private func endTurn() {
    deliverReceived()
    var mayHaveChanged = isCongested
    if exchange(&hasOutput, with: false) {
      for peer in peers { mayHaveChanged = peer.flush() || mayHaveChanged }
    }
    if mayHaveChanged { reportCongestion() }
  }

  /// Proposals need the link to the leader. Entries need only half of the links to the followers,
  /// and none to a learner.
  private func reportCongestion() {
    let voters = peers.lazy.filter { !$0.isLearner }
    let appends = voters.map { $0.writer(.msgapp) }
    let isNow =
      2 * appends.count(where: \.isCongested) > appends.count(where: \.isAttached)
      || voters.contains { $0.writer(.message).isCongested }
    // A large write that the links took at once calls for the next portion.
    if exchange(&isCongested, with: isNow) != isNow || !isNow {
      host.linksChanged(areCongested: isNow)
    }
  }

  func deliverReceived() {
    guard !received.isEmpty else { return }
    let batch = received
    received = []
    host.received(batch)
  }

  // MARK: Commands

  func handle(_ input: PeerInput) {
    guard !isStopped else { return handleStopped(input) }
    switch input {
    case .command(let command): handle(command)
    case .respond(let id, let status, let headers, let body):
      guard let place = pendingRequests.removeValue(forKey: id) else { return }
      connections[place.connection]?.answer(
        place.slot, status: status, headers: headers, body: body)
    case .snapshotFile(let token, let event): snapshotReceivers[token]?.handle(event)
    case .snapshotPiece(let token, let piece): pieceReaders.removeValue(forKey: token)?(piece)
    }
  }

  private func handleStopped(_ input: PeerInput) {
    guard case .command(let command) = input else { return }
    switch command {
    case .post(_, let question): question.completion(.failure(.stopped))
    case .send, .snapshotBody, .members, .peerVersionMin, .excludeOlderPeers, .stop: break
    }
  }

  private func handle(_ command: PeerCommand) {
    switch command {
    case .send(let messages): for message in messages { send(message) }
    case .snapshotBody(let member, let body): peer(member)?.announceSnapshot(body)
    case .members(let members, let removed, let abandoned):
      self.abandoned.formUnion(abandoned)
      setMembers(members, removed)
    case .peerVersionMin(let version): peerVersionMin = version
    case .excludeOlderPeers(let isOn): excludesOlderPeers = isOn
    case .post(let member, let question): post(question, to: member)
    case .stop: stop()
    }
  }

  private func send(_ message: Message) {
    if let peer = peer(message.to) {
      peer.send(message)
      hasOutput = true
    } else if message.kind == .snapshot {
      host.snapshotSent(to: message.to, succeeded: false)
    } else if let remote = remotes.first(where: { $0.id == message.to }) {
      remote.pipeline.send(message)
    } else if message.to != configuration.id, !isRemoved(message.to) {
      log(
        .debug, "ignored message send request; unknown remote peer target",
        [("type", "\(message.kind)"), ("unknown-target-peer-id", message.to.hex)])
    }
  }

  private func post(_ question: PeerQuestion, to member: MemberID) {
    guard let peer = peer(member) else {
      return question.completion(.failure(.unknownMember(member)))
    }
    let call = PeerCall(
      method: "POST", target: question.path, headers: clusterHeaders + question.headers,
      body: question.body, timeout: configuration.requestTimeout, completion: question.completion)
    peer.request(call, isFrequent: question.isFrequent)
  }

  // MARK: Membership

  private func setMembers(_ members: [PeerMember], _ removedIDs: [MemberID]) {
    let now = now
    let others = members.filter { $0.id != configuration.id }
    removed.formUnion(removedIDs)
    for member in others { removed.remove(member.id) }
    for peer in peers where !others.contains(where: { $0.id == peer.id }) {
      peer.remove(now: now)
    }
    for member in others {
      dropRemotes { $0.id == member.id }
      if let peer = peers.first(where: { $0.id == member.id && !$0.isRemoved }) {
        peer.isLearner = member.isLearner
        peer.update(member.urls)
      } else {
        add(member, now: now)
      }
    }
    dropRemotes { removed.contains($0.id) }
  }

  private func add(_ member: PeerMember, now: Instant) {
    for peer in peers where peer.id == member.id { peer.stop() }
    peers.removeAll { $0.id == member.id }
    let peer = RemotePeer(member: member, hub: self)
    let place = peers.firstIndex { $0.id > member.id } ?? peers.endIndex
    peers.insert(peer, at: place)
    log(
      .info, "added remote peer",
      [
        ("local-member-id", configuration.id.hex), ("remote-peer-id", member.id.hex),
        ("remote-peer-urls", member.urls.joined(separator: ",")),
      ])
    peer.tick(now: now)
  }

  func peer(_ id: MemberID) -> RemotePeer? { peers.first { $0.id == id } }

  var inactivePeers: [MemberID] { peers.filter { !$0.isActive }.map(\.id) }

  func isRemoved(_ id: MemberID) -> Bool { removed.contains(id) }

  private func remember(_ sender: PeerSender) {
    guard sender.id != configuration.id, peer(sender.id) == nil, !isRemoved(sender.id) else {
      return
    }
    host.called(by: PeerMember(id: sender.id, urls: sender.urls), isOfOtherCluster: false)
    if let known = remotes.firstIndex(where: { $0.id == sender.id }) {
      if remotes[known].urls != sender.urls {
        remotes[known].urls = sender.urls
        remotes[known].addresses.update(sender.urls)
      }
      return
    }
    if remotes.count >= Self.remotesMax { remotes.removeFirst().pipeline.stop() }
    let addresses = PeerAddresses(sender.urls)
    guard addresses.current != nil else { return }
    let pipeline = PeerPipeline(hub: self, id: sender.id, addresses: addresses)
    remotes.append(
      Remote(id: sender.id, urls: sender.urls, addresses: addresses, pipeline: pipeline))
  }

  private func dropRemotes(where isStale: (Remote) -> Bool) {
    for remote in remotes where isStale(remote) { remote.pipeline.stop() }
    remotes.removeAll(where: isStale)
  }

  /// A peer has answered that this member is out of the cluster.
  func wasRemoved(by peer: MemberID) { host.removedFromCluster(accordingTo: peer) }

  // MARK: Receiving

  func receive(_ message: Message, from peer: MemberID) {
    guard message.to == configuration.id else {
      return metrics[peer].receiveFailures.increment()
    }
    received.append(message)
  }

  func countReceived(_ count: Int, from peer: MemberID) {
    metrics[peer].receivedBytes.increment(by: UInt64(count))
  }

  func countSent(_ count: Int, to peer: MemberID) {
    if count > 0 { metrics[peer].sentBytes.increment(by: UInt64(count)) }
  }

  // MARK: Accepted connections

  private func accept(_ connection: StreamConnection) {
    guard !isStopped, connections.count < configuration.connectionsMax else {
      return connection.close()
    }
    lastConnection += 1
    let accepted = PeerServerConnection(id: lastConnection, connection: connection, hub: self)
    connections[lastConnection] = accepted
    accepted.start()
  }

  func didClose(_ connection: PeerServerConnection) {
    connections.removeValue(forKey: connection.id)
    if pendingRequests.values.contains(where: { $0.connection == connection.id }) {
      pendingRequests = pendingRequests.filter { $0.value.connection != connection.id }
    }
  }

  /// The route of a request; its sender is remembered.
  func decide(_ head: HTTP1RequestHead) -> PeerDecision {
    let decision = router.decide(head) { id in
      if isRemoved(id) { return abandoned.contains(id) ? .abandoned : .removed }
      return peer(id) == nil ? .unknown : .member
    }
    if let sender = decision.remember { remember(sender) }
    if decision.route == .refuse(.clusterMismatch),
      let sender = PeerRouter.sender(in: head.headers),
      peer(sender.id) == nil
    {
      host.called(by: PeerMember(id: sender.id, urls: sender.urls), isOfOtherCluster: true)
    }
    if case .refuse(let refusal) = decision.route { logRefusal(refusal, head) }
    return decision
  }

  /// Rate-limited, because a refused peer retries ten times a second.
  private func logRefusal(_ refusal: PeerRefusal, _ head: HTTP1RequestHead) {
    guard now >= refusalLogDue else { return }
    refusalLogDue = now + Self.refusalLogInterval
    if refusal == .incompatibleVersion, router.isOutdated(head.headers) {
      log(
        .error,
        "a peer runs an etcd release that is older than the cluster version, and would diverge; "
          + "stop and export the remaining members too and then start them all, or run Apus in "
          + "that peer's place. Do not start it on its data from before the export",
        [
          ("remote-peer-id", head.headers.first("X-Server-From") ?? ""),
          ("remote-peer-version", head.headers.first("X-Server-Version") ?? ""),
        ])
    }
    log(
      .warn, "refused request of remote peer",
      [
        ("local-member-id", configuration.id.hex),
        ("remote-peer-id", head.headers.first("X-Server-From") ?? ""), ("path", head.path),
        ("status", "\(refusal.status)"), ("error", refusal.text),
      ])
  }

  /// Why a Raft message that arrived by POST is refused, or nil if it is accepted.
  func objection(to message: Message) -> PeerRefusal? {
    if isRemoved(message.from) {
      return abandoned.contains(message.from) ? .abandonedSender : .removedSender
    }
    return message.to == configuration.id ? nil : .processing
  }

  /// Hands a request to the rest of the member; false if too many wait there.
  func forward(
    from connection: PeerServerConnection, slot: UInt64, _ make: (UInt64) -> PeerRequest
  ) -> Bool {
    guard pendingRequests.count < Self.requestsPendingMax else { return false }
    lastRequest += 1
    pendingRequests[lastRequest] = (connection.id, slot)
    host.requested(make(lastRequest))
    return true
  }

  // MARK: Received snapshots

  /// Returns nil if too many snapshots are being received, or their thread cannot be started.
  /// - Parameter checksum: the sender's checksum of the file.
  func makeSnapshotReceiver(
    checksum: UInt32?, announcedBytes: Int, onSlow: @escaping (Bool) -> Void,
    onEnd: @escaping (SnapshotReceiver.Verdict) -> Void
  ) -> SnapshotReceiver? {
    guard snapshotReceivers.count < Self.snapshotReceiversMax else { return nil }
    guard let fileExecutor = snapshotThread() else { return nil }
    lastSnapshotReceiver += 1
    let receiver = SnapshotReceiver(
      token: lastSnapshotReceiver, checksum: checksum, announcedBytes: announcedBytes, hub: self,
      executor: fileExecutor, onSlow: onSlow, onEnd: onEnd)
    snapshotReceivers[lastSnapshotReceiver] = receiver
    return receiver
  }

  private func snapshotThread() -> ThreadExecutor? {
    do { fileExecutor = try fileExecutor ?? ThreadExecutor(name: "snapshot") } catch {
      log(.warn, "cannot start the thread for snapshots", [("error", "\(error)")])
    }
    return fileExecutor
  }

  /// Reads the next piece of an outgoing snapshot on the snapshot thread. `body` is not called
  /// after `stop`.
  func readPiece(of snapshot: any SnapshotBody, _ body: @escaping (SnapshotSender.Piece) -> Void) {
    lastPiece += 1
    let token = lastPiece
    pieceReaders[token] = body
    let post = post
    let executor: any ActorExecutor = snapshotThread() ?? loop
    executor.execute { post(.snapshotPiece(token: token, Result(catching: snapshot.next))) }
  }

  func didReceiveSnapshot(_ message: Message, _ path: String) {
    // Deliver earlier messages first, to keep the order.
    endTurn()
    host.snapshotReceived(message, path: path)
  }

  func endSnapshotReceiver(_ token: UInt64) {
    snapshotReceivers.removeValue(forKey: token)
  }
}
