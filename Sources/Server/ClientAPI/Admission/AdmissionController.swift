import ApusBase
import ApusHTTP
import ApusObservability
import ApusScheduling
import EtcdAPI

/// Decides whether a read proceeds, waits or is refused (docs/flow-control.md).
///
/// A response is in memory from when the store builds it until its last byte has left. A client that
/// sends reads faster than it takes their responses therefore has its further reads queued.
struct AdmissionController {
  let settings: ServerSettings
  let metrics: ClientMetrics

  /// Whether a call may go on now. If not, it has been refused, or its message is served again later.
  ///
  /// - Parameter weight: an ``AnswerWeight``.
  func admits(_ call: Call, _ message: UnsafeRawBufferPointer, weight: Int) -> Bool {
    guard weight > 0, let connection = call.connection else { return true }
    if call.dequeuedAt != nil || connection.account.queuedBytes == 0 && hasRoomForRead(connection) {
      call.answerWeight = weight
      call.rpc.weigh(weight)
      return true
    }
    if settings.hasRoomInQueue(holding: connection.account.queuedBytes) {
      let message = Bytes(message)
      connection.account.enqueue(call, message)
      call.remember(message)
      call.begin(.unreadResponses)
    } else {
      refuseRead(call, .readQueueFull)
    }
    return false
  }

  /// The same for a large HTTP response over HTTP/2, which is refused at once. HTTP/1.1 needs no
  /// limit, because it serves one request after the other.
  func admits(_ exchange: HTTPExchange) -> Bool {
    guard let stream = exchange.stream, let connection = exchange.connection else { return true }
    guard hasRoomForRead(connection) else {
      exchange.respond(
        PageResponse(
          error: 429,
          "apus: too many responses are pending on this connection: send fewer concurrent "
            + "requests, or raise --read-window"
        ))
      return false
    }
    stream.weigh(AnswerWeight.list)
    return true
  }

  /// Serves as many of a connection's queued reads as there is room for.
  func dequeueReads(
    of connection: ClientConnection, now: Instant, serve: (Call, UnsafeRawBufferPointer) -> Void
  ) {
    var (count, last): (Int, Call?) = (0, nil)
    while hasRoomForRead(connection), let (call, message) = connection.account.dequeue() {
      (count, last) = (count + 1, call)
      guard isStillWanted(call, now: now) else { continue }
      if call.isTooLate(for: connection.account.serviceTime, now: now) {
        refuseRead(call, .tooLate)
      } else {
        call.dequeuedAt = now
        message.withUnsafeBytes { serve(call, $0) }
      }
    }
    if let last { metrics.countHeldReads(count, of: last.clientName) }
  }

  /// Removes the queued reads that were cancelled, or whose deadline has passed.
  func pruneReads(of connection: ClientConnection, now: Instant) {
    for _ in 0..<connection.account.queuedReads {
      guard let (call, message) = connection.account.dequeue() else { return }
      if isStillWanted(call, now: now) { connection.account.enqueue(call, message) }
    }
  }

  /// The clients to disconnect because their unread responses leave the others tiny shares, or
  /// stop their own other streams: those that hold the most, until half of the memory would be free.
  func stalledConnections(among open: some Collection<ClientConnection>) -> [ClientConnection] {
    let responses = settings.memory.responses
    let isShort = responses.available < responses.limit / 8
    var excess = responses.used - responses.limit / 2
    guard excess > 0 else { return [] }
    // Events are shared, so a connection frees only its part of them.
    let referred = open.reduce(1) { $0 + $1.account.unreadBytes - $1.account.responses.used }
    let part = min(1, Double(settings.memory.events.used) / Double(max(1, referred)))
    func held(by connection: ClientConnection) -> Int {
      let own = connection.account.responses.used
      return own + Int(saturating: Double(connection.account.unreadBytes - own) * part)
    }
    return open.filter { $0.account.isStalled }
      .filter { isShort || $0.account.bytesPerSecond < Double(Limits.socketBytesMax) }
      .filter { isShort || !settings.memory.admitsResponse(0, held: $0.account.responses.used) }
      .sorted { (held(by: $0), $0.id) > (held(by: $1), $1.id) }
      .filter { connection in
        defer { excess -= held(by: connection) }
        return excess > 0
      }
  }

  private func hasRoomForRead(_ connection: ClientConnection) -> Bool {
    connection.session?.weightOfCalls ?? 0 < settings.readWindow
  }

  private func isStillWanted(_ call: Call, now: Instant) -> Bool {
    if call.deadline ?? .never <= now { call.fail(.deadlineExceeded) }
    return !call.isOver
  }

  private func refuseRead(_ call: Call, _ refusal: Refusal) {
    metrics.countRefusedRead(of: call.clientName)
    call.finish(refusal.status)
  }
}
