import ApusActors
import ApusBase
import ApusConfiguration
import ApusHTTP
import ApusObservability
import ApusScheduling
import ApusTLS
import StoreActor
import Synchronization

/// A server's open connections, including those to flush at the end of the event loop iteration.
///
/// Confined to the server's thread.
final class Connections {
  /// Flush early once this many connections have output, while their memory is still in the CPU
  /// caches.
  private static let touchedMax = 64
  /// For the same reason, a connection with this many responses is flushed as soon as the next
  /// connection gets output.
  private static let answersPerWriteMin = 16

  private let pipeline: RequestPipeline
  private let threads: ClientThreads
  private let usesCertificateNames: Bool
  private var open: [UInt64: ClientConnection] = [:]
  private var agenda = Agenda()
  /// The next connection ID. It is unique across the member's servers.
  private var next: UInt64
  /// Accepted before the member has joined; they are read from then on.
  private var early: [ClientConnection] = []
  private var isServing = false
  private var isShuttingDown = false
  private var inspectedAt = Instant.zero
  /// Whether idle connections were closed to admit new ones since the last tick.
  private var hasEvicted = false
  private var knownShortages = 0
  // The connections with output. Exclusivity checks are off, because every loop iteration accesses
  // this array. This is safe because each access is a single array operation.
  @exclusivity(unchecked) private var touched: [ClientConnection] = []
  /// The connections that are sending large responses. One of them continues per loop iteration, so
  /// many of them delay a small response no more than one does.
  @exclusivity(unchecked) private var backlog = FirstInFirstOut<ClientConnection>()

  init(_ pipeline: RequestPipeline, number: Int, usesCertificateNames: Bool) {
    self.pipeline = pipeline
    threads = pipeline.member.settings.threads
    next = UInt64(number) << 48 + 1
    self.usesCertificateNames = usesCertificateNames
  }

  // MARK: - Begin and end

  func accept(_ stream: StreamConnection, at endpoint: ClientEndpoint) {
    pipeline.member.refreshTime()
    guard !isShuttingDown, hasRoom() else { return stream.close() }
    let connection = ClientConnection(
      id: next, stream: stream, endpoint: endpoint, now: pipeline.member.now)
    next += 1
    if usesCertificateNames,
      let name = stream.verifiedCertificate?.name(pipeline.member.settings.certificateUser)
    {
      connection.certificateName = AuthName(name)
    }
    open[connection.id] = connection
    threads.connections.add(1, ordering: .relaxed)
    stream.onWritable = {
      self.pipeline.member.refreshTime()
      connection.becameWritable()
    }
    // After a client's half-close, only a failed write reveals that it has disconnected.
    stream.onClose = {
      self.pipeline.member.refreshTime()
      connection.close()
    }
    guard !isServing, endpoint.protocols != .metrics else { return read(from: connection) }
    early.append(connection)
    // These sockets are not read yet, so disconnections go unnoticed and they would accumulate.
    if early.count > Limits.earlyConnectionsMax { early.removeFirst().close() }
  }

  /// Whether another connection may be served.
  private func hasRoom() -> Bool {
    let limit = pipeline.member.settings.connectionsMax
    if threads.connections.load(ordering: .relaxed) >= limit { closeIdlest() }
    return threads.connections.load(ordering: .relaxed) < limit
  }

  /// Closes the connections that have been without a request for longest. It does so at most once
  /// per tick, because it has to look at all of them.
  func closeIdlest() {
    knownShortages = threads.shortages.add(1, ordering: .relaxed).newValue
    closeOwnIdlest()
  }

  private func closeOwnIdlest() {
    guard !exchange(&hasEvicted, with: true) else { return }
    let limit = pipeline.member.settings.connectionsMax
    pipeline.member.refreshTime()
    let idle = open.values.compactMap { each in each.idleSince.map { (since: $0, id: each.id) } }
      .filter { $0.since + Limits.slowClientPatience < pipeline.member.now }
    let surplus = max(1, limit / 32 / max(1, threads.extraCount))
    for (_, id) in idle.sorted(by: { $0 < $1 }).prefix(surplus) { open[id]?.close() }
    pipeline.member.log.warn(
      "too many client connections; closing idle ones", ("limit", limit),
      ("closed", min(surplus, idle.count)))
  }

  private func read(from connection: ClientConnection) {
    connection.stream.startReading(
      onBytes: { bytes in
        let pipeline = self.pipeline
        pipeline.member.refreshTime()
        // Another server thread may already have given this client a newer state than the cached
        // status.
        if self.threads.extraCount > 0 { pipeline.member.refreshStatus() }
        connection.receive(bytes, now: pipeline.member.now)
      },
      onEnd: { error in
        self.pipeline.member.refreshTime()
        if error == nil {
          connection.receivedEnd(now: self.pipeline.member.now)
        } else {
          connection.close()
        }
      })
  }

  func closed(_ connection: ClientConnection) {
    open[connection.id] = nil
    agenda.remove(connection.id)
    threads.connections.subtract(1, ordering: .relaxed)
  }

  // MARK: - The member

  /// The member has joined.
  func serve() {
    guard !isServing else { return }
    isServing = true
    for connection in exchange(&early, with: []) { read(from: connection) }
  }

  func schedule(_ connection: ClientConnection, at time: Instant) {
    agenda.schedule(connection.id, at: time)
  }

  /// One heartbeat interval has passed.
  func tick() {
    hasEvicted = false
    let shortages = threads.shortages.load(ordering: .relaxed)
    if exchange(&knownShortages, with: shortages) != shortages, !open.isEmpty { closeOwnIdlest() }
    guard pipeline.member.now >= inspectedAt + .seconds(1) else { return }
    inspectedAt = pipeline.member.now
    let (due, memory) = (agenda.takeDue(now: inspectedAt), pipeline.member.settings.memory)
    // While memory is short, quiet connections get a narrow first window too.
    for id in memory.requests.used > memory.burstBytes ? Array(open.keys) : due {
      open[id]?.tick(now: pipeline.member.now)
    }
    closeStalled()
  }

  private func closeStalled() {
    let responses = pipeline.member.settings.memory.responses
    for connection in pipeline.admission.stalledConnections(among: open.values)
    where responses.used > responses.limit / 2 {
      let bytes = connection.account.unreadBytes
      pipeline.member.log.warn(
        "disconnecting a client that does not read its responses, because memory is short",
        ("remote-addr", connection.stream.peerAddress), ("unread-bytes", bytes))
      pipeline.member.metrics.clients.stalledConnections.increment()
      connection.close()
    }
  }

  /// Takes no more connections, and asks the clients of those that are there to go elsewhere.
  func shutDown() {
    guard !isShuttingDown else { return }
    isShuttingDown = true
    for connection in open.values { connection.shutdown(now: pipeline.member.now) }
  }

  var haveEnded: Bool { isShuttingDown && open.isEmpty }

  // MARK: - Output

  /// Schedules a flush of the connection at the end of this event loop iteration.
  func touched(_ connection: ClientConnection) { touched.append(connection) }

  func backlogged(_ connection: ClientConnection) { backlog.append(connection) }

  func flushIfMany() {
    if touched.count >= Self.touchedMax {
      flush()
    } else if touched.count > 1, touched[touched.count - 2].touchCount >= Self.answersPerWriteMin {
      touched.remove(at: touched.count - 2).flush()
    }
  }

  var haveOutput: Bool { !touched.isEmpty || backlog.count > 0 }

  /// Writes for a limited time. The connections that it does not reach come first the next time.
  /// Neither this nor ``flushIfMany()`` may be called from a connection.
  func flush() {
    guard haveOutput else { return }
    if let next = backlog.popFirst() { touched.append(next) }
    // Connections that get new output meanwhile are appended, and wait for the next call.
    let (due, deadline) = (touched.count, Instant.now + Limits.workTimePerTurn)
    var done = 0
    repeat {
      let connection = touched[done]
      connection.flush()
      done += 1
    } while done < due && Instant.now < deadline
    touched.removeFirst(done)
  }
}

extension TLSCertificate {
  /// There is no fallback to the common name, which such a CA may let its clients choose.
  fileprivate func name(_ user: CertificateUser) -> String? {
    switch user {
    case .commonName: commonName
    // A certificate with several URIs has no SPIFFE ID (X509-SVID, section 2).
    case .uri: uris.count == 1 ? uris.first : nil
    case .dns: dnsNames.first
    }
  }
}
