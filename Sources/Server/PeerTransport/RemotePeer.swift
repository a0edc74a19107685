import ApusActors
import ApusBase
import ApusCompatibility
import ApusHTTP
import ApusObservability
import RaftActor

/// Everything between this member and one other: two streams each way, POSTs, snapshots, probes.
final class RemotePeer {
  private static let probeInterval: Duration = .seconds(4)
  /// How long a removed member stays connected, so that it can learn of its removal.
  private static let graceTime: Duration = .seconds(1)
  private static let snapshotsMax = 4
  private static let snapshotBackoffRange: ClosedRange<Duration> = .seconds(1) ... .seconds(30)
  private static let refusalLogInterval: Duration = .seconds(5)

  let id: MemberID
  var isLearner: Bool
  /// What it stated when the latest stream was opened.
  var version: Release?
  let hub: PeerHub
  let addresses: PeerAddresses
  let metrics: PeerMetrics.Series
  private let appendWriter: PeerStreamWriter
  private let messageWriter: PeerStreamWriter
  private let pipeline: PeerPipeline
  private let requests: PeerClientPool
  private let frequentRequests: PeerClientPool
  private var readers: [PeerStreamReader] = []
  /// Announced for the next snapshot message.
  private var announced: (body: any SnapshotBody, until: Instant)?
  private var snapshotSenders: [SnapshotSender] = []
  /// How long the report of the next failed snapshot is delayed, and when the delayed ones are due.
  private var snapshotBackoff = Duration.zero
  private var failureReports: [Instant] = []

  private(set) var isActive = false
  private var unreachableReported = false
  /// The addresses that have refused a connection since a stream was last opened.
  private var refusingURLs: [PeerURL] = []
  /// True at first, because a peer that has never been connected is not worth a warning.
  private var wasReportedGone = true
  private var removedAt: Instant?
  private var probeDue: Instant
  private var isProbing = false
  private var unhealthyLogDue: Instant = .zero
  private var refusalLogDue: Instant = .zero

  init(member: PeerMember, hub: PeerHub) {
    id = member.id
    isLearner = member.isLearner
    self.hub = hub
    addresses = PeerAddresses(member.urls)
    metrics = hub.metrics[member.id]
    appendWriter = PeerStreamWriter(kind: .msgapp, configuration: hub.configuration)
    messageWriter = PeerStreamWriter(kind: .message, configuration: hub.configuration)
    pipeline = PeerPipeline(hub: hub, id: member.id, addresses: addresses)
    requests = PeerClientPool(hub: hub, addresses: addresses, connectionsMax: 16, queueMax: 256)
    frequentRequests = PeerClientPool(
      hub: hub, addresses: addresses, connectionsMax: hub.configuration.frequentConnectionsMax,
      queueMax: PeerTransport.queuedRequestsMax)
    probeDue = hub.now + Self.probeInterval
    readers = PeerStreamKind.allCases.map { PeerStreamReader(kind: $0, peer: self) }
    pipeline.onOutcome = { [weak self] in self?.didPost($0) }
  }

  var isRemoved: Bool { removedAt != nil }

  // MARK: Sending

  func send(_ message: Message) {
    if message.kind == .snapshot { return sendSnapshot(message) }
    let outcome: PeerStreamWriter.Outcome
    if message.kind == .append, appendWriter.isAttached {
      outcome = appendWriter.send(message)
    } else {
      outcome = messageWriter.send(message)
    }
    switch outcome {
    case .sent: break
    case .dropped: dropped()
    case .detached:
      // The peer's port is unreachable, so a POST would fail too, at a higher cost.
      if !isActive, readers.allSatisfy(\.cannotConnect) {
        dropped()
      } else {
        pipeline.send(message)
      }
    }
  }

  private func dropped() {
    metrics.sendFailures.increment()
    reportUnreachable()
  }

  private func didPost(_ outcome: PeerPipeline.Outcome) {
    switch outcome {
    case .sent: activate()
    case .dropped: dropped()
    case .failed(let reason):
      dropped()
      // A stream has opened since the POST began. While it lasts, nothing would activate the peer.
      if messageWriter.isAttached { return }
      deactivate("failed to post on pipeline: \(reason)")
    case .removed: hub.wasRemoved(by: id)
    }
  }

  /// Writes the messages of this event loop iteration to the sockets.
  ///
  /// - Returns: whether that may have congested a stream.
  func flush() -> Bool {
    let mayCongest = appendWriter.mayCongest || messageWriter.mayCongest
    if appendWriter.isDirty { metrics.sentBytes.increment(by: UInt64(appendWriter.flush())) }
    if messageWriter.isDirty { metrics.sentBytes.increment(by: UInt64(messageWriter.flush())) }
    return mayCongest
  }

  func request(_ call: PeerCall, isFrequent: Bool = false) {
    (isFrequent ? frequentRequests : requests).submit(call)
  }

  // MARK: Snapshots

  /// Sets the file for the next snapshot message. It replaces an unclaimed one, because Raft sends
  /// a member one snapshot at a time and must have abandoned the earlier one.
  func announceSnapshot(_ body: any SnapshotBody) { announced = (body, hub.now + .seconds(10)) }

  private func sendSnapshot(_ message: Message) {
    guard let body = announced.take()?.body, let url = addresses.current,
      snapshotSenders.count < Self.snapshotsMax
    else {
      return hub.host.snapshotSent(to: id, succeeded: false)
    }
    let sender = SnapshotSender(message: message, body: body, url: url, to: id, hub: hub)
    snapshotSenders.append(sender)
    sender.start { [weak self] sender, succeeded in
      guard let self else { return }
      snapshotSenders.removeAll { $0 === sender }
      if succeeded { activate() } else { addresses.failed(sender.url) }
      reportSnapshot(succeeded: succeeded)
    }
  }

  /// Raft sends the next snapshot as soon as it hears of a failure. A member whose disk is too small
  /// would get the whole store several times a second, so repeated failures are reported late.
  private func reportSnapshot(succeeded: Bool) {
    if succeeded || snapshotBackoff == .zero {
      hub.host.snapshotSent(to: id, succeeded: succeeded)
    } else {
      failureReports.append(hub.now + snapshotBackoff)
    }
    let range = Self.snapshotBackoffRange
    snapshotBackoff =
      succeeded ? .zero : min(max(snapshotBackoff * 2, range.lowerBound), range.upperBound)
  }

  private func reportFailedSnapshots(dueBy time: Instant) {
    while let due = failureReports.first, due <= time {
      failureReports.removeFirst()
      hub.host.snapshotSent(to: id, succeeded: false)
    }
  }

  // MARK: Streams

  func writer(_ kind: PeerStreamKind) -> PeerStreamWriter {
    kind == .msgapp ? appendWriter : messageWriter
  }

  /// The other member has opened a stream for this one to write.
  func attach(_ connection: StreamConnection, kind: PeerStreamKind) {
    // What the stream that it replaces still held is lost.
    if writer(kind).isAttached { reportUnreachable() }
    writer(kind).attach(connection, now: hub.now)
    hub.log(
      .info, "established TCP streaming connection with remote peer",
      streamFields("stream-writer-type", kind))
    // The member is evidently running, so earlier failures are no reason to wait.
    refusingURLs = []
    pipeline.endBackoff()
    for reader in readers { reader.endBackoff() }
    activate()
  }

  /// A connection given to `attach` has ended.
  func detach(_ connection: StreamConnection, kind: PeerStreamKind) {
    guard writer(kind).connection === connection else { return }
    lostWriter(kind, "EOF")
  }

  func closeStreamsIfExcluded() {
    guard let version, hub.excludes(version) else { return }
    let reason = PeerRefusal.incompatibleVersionText
    for kind in PeerStreamKind.allCases where writer(kind).isAttached { lostWriter(kind, reason) }
    for reader in readers where reader.isStreaming { reader.lost(reason) }
  }

  private func lostWriter(_ kind: PeerStreamKind, _ reason: String) {
    writer(kind).detach()
    hub.log(
      .warn, "lost TCP streaming connection with remote peer",
      streamFields("stream-writer-type", kind) + [("error", reason)])
    // What the socket still held may be lost.
    reportUnreachable()
    deactivate("failed to write on \(kind.name): \(reason)")
    reportIfGone()
  }

  func didOpen(_ reader: PeerStreamReader) {
    hub.log(
      .info, "established TCP streaming connection with remote peer",
      streamFields("stream-reader-type", reader.kind))
    refusingURLs = []
    activate()
  }

  func didClose(_ reader: PeerStreamReader, _ reason: String) {
    hub.log(
      .warn, "lost TCP streaming connection with remote peer",
      streamFields("stream-reader-type", reader.kind) + [("error", reason)])
    // Report again, because this stream may have delivered a message since the outgoing one was
    // lost.
    if !messageWriter.isAttached { reportUnreachable() }
    reportIfGone()
  }

  /// A connection was refused, or closed without a response, as a proxy does if its target refuses.
  func wasTurnedAway(at url: PeerURL) {
    if !refusingURLs.contains(url) { refusingURLs.append(url) }
    reportIfGone()
  }

  private func reportIfGone() {
    guard !refusingURLs.isEmpty, addresses.urls.allSatisfy(refusingURLs.contains),
      !appendWriter.isAttached, !messageWriter.isAttached, !readers.contains(where: \.isStreaming)
    else { return }
    // A message that Raft saw after the report would void it.
    hub.deliverReceived()
    if !wasReportedGone {
      hub.log(
        .warn,
        "peer has closed its connections and refuses new ones; a leader that does so is replaced at once (--fast-failover)",
        [("peer-id", id.hex)])
    }
    wasReportedGone = true
    hub.host.peerGone(id, inactive: hub.inactivePeers)
  }

  private func streamFields(_ name: String, _ kind: PeerStreamKind) -> [(String, String)] {
    [
      (name, kind.name), ("local-member-id", hub.configuration.id.hex),
      ("remote-peer-id", id.hex),
    ]
  }

  func didReceive(_ message: Message) {
    heard()
    hub.receive(message, from: id)
  }

  /// The member is alive, so the next lost message is reported again.
  func heard() { unreachableReported = false }

  // MARK: Health

  func activate() {
    heard()
    if isActive { return }
    (isActive, wasReportedGone) = (true, false)
    // It may have been restarted with more space.
    reportFailedSnapshots(dueBy: .never)
    hub.log(.info, "peer became active", [("peer-id", id.hex)])
    changed()
  }

  func deactivate(_ reason: String) {
    guard isActive else { return }
    isActive = false
    hub.log(
      .warn, "peer became inactive (message send to peer failed)",
      [("peer-id", id.hex), ("error", reason)])
    changed()
  }

  private func changed() {
    hub.metrics.changed(id, isActive: isActive)
    hub.host.peerChanged(id, isActive: isActive)
  }

  private func reportUnreachable() {
    if unreachableReported { return }
    unreachableReported = true
    // Deliver pending messages first. After the report, Raft would take them as a sign of life.
    hub.deliverReceived()
    hub.host.unreachable(id)
  }

  /// Logs that the peer refused a stream. Rate-limited, because it is retried ten times a second.
  func didMeetRefusal(_ text: String) {
    guard hub.now >= refusalLogDue else { return }
    refusalLogDue = hub.now + Self.refusalLogInterval
    let fields = [
      ("remote-peer-id", id.hex), ("local-member-cluster-id", hub.configuration.clusterID.hex),
      ("error", text),
    ]
    switch text {
    case PeerRefusal.incompatibleVersionText:
      hub.log(
        .warn, "request sent was ignored by remote peer due to server version incompatibility",
        fields)
    case PeerRefusal.clusterMismatchText:
      hub.log(
        .warn, "request sent was ignored by remote peer due to cluster ID mismatch", fields)
    default: hub.log(.warn, "request sent was refused by remote peer", fields)
    }
  }

  private func probe(now: Instant) {
    guard now >= probeDue, !isProbing, !isRemoved else { return }
    probeDue = now + Self.probeInterval
    isProbing = true
    let start = Instant.now
    let timeout = hub.configuration.streamTimeout
    request(
      PeerCall(
        method: "GET", target: "/raft/probing", headers: [], body: [],
        timeout: timeout
      ) { [weak self] in
        self?.didProbe($0, start)
      })
  }

  private func didProbe(_ result: Result<PeerResponse, PeerError>, _ start: Instant) {
    isProbing = false
    let failure: String
    switch result {
    case .success(let response) where response.status == 200:
      return hub.metrics.probed(id, roundTrip: Instant.now - start)
    case .success(let response): failure = "unexpected status \(response.status)"
    case .failure(.stopped): return
    case .failure(let error): failure = error.description
    }
    hub.metrics.probed(id, roundTrip: nil)
    guard hub.now >= unhealthyLogDue else { return }
    unhealthyLogDue = hub.now + Self.refusalLogInterval
    hub.log(
      .warn, "prober detected unhealthy status",
      [
        ("round-tripper-name", "ROUND_TRIPPER_RAFT_MESSAGE"), ("remote-peer-id", id.hex),
        ("rtt", "0s"), ("error", failure),
      ])
  }

  // MARK: Life

  func update(_ urls: [String]) { addresses.update(urls) }

  func remove(now: Instant) {
    if removedAt == nil { removedAt = now }
  }

  func tick(now: Instant) {
    for reader in readers { reader.tick(now: now) }
    for kind in PeerStreamKind.allCases where !writer(kind).tick(now: now) {
      lostWriter(kind, "i/o timeout")
    }
    pipeline.tick(now: now)
    requests.tick(now: now)
    frequentRequests.tick(now: now)
    if let until = announced?.until, now >= until { announced = nil }
    for sender in snapshotSenders { sender.tick(now: now) }
    reportFailedSnapshots(dueBy: now)
    probe(now: now)
  }

  func isGraceOver(now: Instant) -> Bool {
    removedAt.map { now >= $0 + Self.graceTime } ?? false
  }

  /// Closes everything; the peer is of no use afterwards.
  func stop() {
    for reader in readers { reader.stop() }
    readers = []
    appendWriter.detach()
    messageWriter.detach()
    pipeline.stop()
    requests.stop()
    frequentRequests.stop()
    for sender in snapshotSenders { sender.abort() }
    snapshotSenders = []
    reportFailedSnapshots(dueBy: .never)
    announced = nil
    if isActive {
      isActive = false
      changed()
    }
  }
}
