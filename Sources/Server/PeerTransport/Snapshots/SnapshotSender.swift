import ApusActors
import ApusBase
import ApusHTTP
import ApusHTTP1
import ApusObservability
import RaftActor

/// Sends one snapshot message and its file by `POST /raft/snapshot`, a slice at a time.
final class SnapshotSender {
  typealias Piece = Result<Bytes?, any Error>

  private static let stallTime: Duration = .seconds(30)
  /// The receiver syncs its file before it answers.
  private static let answerTime: Duration = .seconds(600)

  let url: PeerURL
  /// The header with the file's CRC-32C, in hexadecimal. TCP's checksum misses one error in tens of
  /// thousands, and nothing else would detect a changed value. etcd ignores the header.
  static let checksumHeader = "X-Apus-Snapshot-CRC32C"

  private let message: Message
  private var body: (any SnapshotBody)?
  private let member: MemberID
  private let hub: PeerHub
  private var onEnd: (SnapshotSender, Bool) -> Void = { _, _ in }
  private var isReading = false
  private var remaining = 0
  private var checksum: UInt32 = 0
  private var connector: Connector?
  private var connection: StreamConnection?
  private var response = HTTP1ResponseReader(bodyBytesMax: 1 << 20)
  private var isEnded = false
  private var sentBytes = 0
  private var progress: (acknowledged: Int, at: Instant)
  private let began: Instant
  private let job: LongJob

  init(message: Message, body: any SnapshotBody, url: PeerURL, to member: MemberID, hub: PeerHub) {
    self.message = message
    self.body = body
    self.url = url
    self.member = member
    self.hub = hub
    began = Instant.now
    job = LongJob(
      .send, .init("preparing a snapshot"), total: hub.configuration.storeBytes(), peer: member)
    progress = (0, hub.now)
  }

  /// - Parameter onEnd: called once, never from within this call.
  func start(_ onEnd: @escaping (SnapshotSender, Bool) -> Void) {
    self.onEnd = onEnd
    hub.metrics.snapshotSendBegan(to: member)
    hub.log(.info, "sending database snapshot", fields)
    measure()
  }

  /// Length and checksum go before the file, so it is read twice.
  private func measure() {
    read { [self] piece in
      guard let piece else { return connect() }
      measure()
      remaining += piece.count
      job.advance(by: piece.count)
      checksum = CRC32C.extend(checksum, piece)
    }
  }

  private func read(then step: @escaping (Bytes?) -> Void) {
    guard let body, !isReading else { return }
    isReading = true
    hub.readPiece(of: body) { [self] piece in
      isReading = false
      guard !isEnded else { return }
      do { step(try piece.get()) } catch { end("\(error)") }
    }
  }

  private func connect() {
    job.begin(.init("sending a snapshot", verb: "sent"), total: remaining)
    connector = hub.connect(to: url) { result in
      self.connector = nil
      switch result {
      case .success(let connection): self.didConnect(connection)
      case .failure(let error): self.end(error.description)
      }
    }
  }

  private var fields: [(String, String)] {
    [
      ("snapshot-index", "\(message.snapshot?.metadata.index ?? 0)"),
      ("remote-peer-id", member.hex),
    ]
  }

  private func didConnect(_ connection: StreamConnection) {
    self.connection = connection
    connection.highWatermark = 1 << 20
    connection.lowWatermark = 256 << 10
    connection.onWritable = { self.pump() }
    connection.startReading(onBytes: { self.receive($0) }, onEnd: { self.didEnd($0) })
    let prefix = SnapshotHeaderDecoder.encode(message)
    var head: Bytes = []
    HTTP1Encoder.requestHead(
      method: "POST", target: "/raft/snapshot", host: url.authority,
      headers: hub.raftHeaders + [HTTPField("Content-Type", "application/octet-stream")]
        + [HTTPField(Self.checksumHeader, UInt64(checksum).hex)],
      body: .length(prefix.count + remaining), keepAlive: false, to: &head)
    write(head + prefix)
    progress = (0, hub.now)
    pump()
  }

  private func write(_ bytes: Bytes) {
    sentBytes += bytes.count
    connection?.write(bytes)
  }

  /// Sends pieces until the socket is full or the file is done.
  private func pump() {
    // Release the snapshot now, because the response may take a long time.
    if remaining <= 0 { body = nil }
    guard connection?.isWritable == true else { return }
    read { [self] piece in
      guard let piece else { return end("the snapshot file shrank while it was being sent") }
      remaining -= piece.count
      job.advance(by: piece.count)
      pump()
      write(piece)
    }
  }

  // MARK: The response

  private func receive(_ bytes: UnsafeRawBufferPointer) {
    if let outcome = response.receive(bytes) { finish(outcome) }
  }

  private func didEnd(_ error: StreamError?) {
    if error == nil, let outcome = response.receiveEnd() { return finish(outcome) }
    end(error?.description ?? "unexpected EOF")
  }

  private func finish(_ outcome: HTTP1ResponseReader.Outcome) {
    switch outcome {
    case .failure(.unreadable(let error)): end("\(error)")
    case .failure(.tooLarge): end("the response is too large")
    case .success(let (head, _)) where head.status == 204: end(nil)
    case .success(let (head, body)):
      let start = Bytes(body.prefix(1024))
      if PeerRefusal.saysRemoved(status: head.status, body: start) { hub.wasRemoved(by: member) }
      let text = String(decoding: start, as: UTF8.self).split(separator: "\n").first ?? ""
      end("unexpected http status \(head.status): \(text)")
    }
  }

  func tick(now: Instant) {
    guard let connection, !isEnded else { return }
    let acknowledged = sentBytes - connection.queuedBytes
    if acknowledged != progress.acknowledged { progress = (acknowledged, now) }
    let isSent = remaining == 0 && connection.queuedBytes == 0
    let patience = isSent ? Self.answerTime : Self.stallTime
    if now >= progress.at + patience { end("i/o timeout") }
  }

  func abort() { end("stopped") }

  private func end(_ failure: String?) {
    guard !isEnded else { return }
    isEnded = true
    job.end()
    connector?.cancel()
    connection?.close()
    connection = nil
    body = nil
    let seconds = Instant.now.seconds(since: began)
    if let failure {
      hub.log(.warn, "failed to send database snapshot", fields + [("error", failure)])
    } else {
      hub.countSent(sentBytes, to: member)
      hub.log(.info, "sent database snapshot", fields + [("bytes", "\(sentBytes)")])
    }
    hub.metrics.snapshotSendEnded(
      to: member, succeeded: failure == nil, seconds: seconds)
    onEnd(self, failure == nil)
  }
}
