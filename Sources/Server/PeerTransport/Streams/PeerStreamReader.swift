import ApusActors
import ApusBase
import ApusCompatibility
import ApusHTTP
import ApusHTTP1
import ApusObservability
import ApusTLS
import RaftActor

/// The incoming half of a connection between members: a stream that this member opens to another one, and reads.
///
/// Opens it again for ever, at most once in each `redialInterval`.
final class PeerStreamReader {
  static let redialInterval: Duration = .milliseconds(100)
  /// The maximum number of bytes to read from the body of an error response.
  private static let refusalBytesMax = 1024

  private enum Phase {
    /// Until `dialDue`.
    case waiting
    case connecting(Connector)
    /// The answer's head has not come yet, or it was a refusal whose text is awaited.
    case opening(StreamConnection)
    case streaming(StreamConnection)
    case stopped
  }

  let kind: PeerStreamKind
  private let peer: RemotePeer
  private let hub: PeerHub
  private var phase = Phase.waiting
  private var dialDue: Instant = .zero
  private var url: PeerURL?
  private var codec = HTTP1ClientCodec()
  private var messages = MessageStreamDecoder()
  private var appends: MsgAppV2Decoder
  private var lastHeard: Instant = .zero
  private var heardSinceTick = false
  private var refusal: (status: Int, body: Bytes)?
  /// The error in the bytes being processed, which closes the stream afterwards.
  private var failure: String?
  /// The last attempt did not even reach the port.
  private(set) var cannotConnect = false

  init(kind: PeerStreamKind, peer: RemotePeer) {
    self.kind = kind
    self.peer = peer
    hub = peer.hub
    appends = MsgAppV2Decoder(local: hub.configuration.id, remote: peer.id)
  }

  var isStreaming: Bool { if case .streaming = phase { true } else { false } }

  func tick(now: Instant) {
    switch phase {
    case .waiting:
      if now >= dialDue { dial(now) }
    case .opening, .streaming:
      if heardSinceTick {
        heardSinceTick = false
        lastHeard = now
      } else if now >= lastHeard + hub.configuration.streamTimeout {
        lost("i/o timeout")
      }
    case .connecting, .stopped: break
    }
  }

  /// Dials at once, unless a connection exists or was just begun. An older attempt may be waiting
  /// for the kernel to repeat its SYN, which takes a second (RFC 6298, section 2.1).
  func endBackoff() {
    switch phase {
    case .waiting: break
    case .connecting(let connector) where isStuck(connector): connector.cancel()
    case .connecting, .opening, .streaming, .stopped: return
    }
    (phase, cannotConnect) = (.waiting, false)
    dial(hub.now)
  }

  private func isStuck(_ connector: Connector) -> Bool {
    guard let began = connector.handshakeBeganAt else { return cannotConnect && hub.now >= dialDue }
    return hub.now >= began + hub.configuration.dialTimeout
  }

  func stop() {
    closeConnection()
    phase = .stopped
  }

  private func closeConnection() {
    switch phase {
    case .connecting(let connector): connector.cancel()
    case .opening(let connection), .streaming(let connection): connection.close()
    case .waiting, .stopped: break
    }
  }

  // MARK: Opening

  private func dial(_ now: Instant) {
    dialDue = now + Self.redialInterval
    guard !peer.isRemoved, let url = peer.addresses.current else { return }
    self.url = url
    let connector = hub.connect(to: url) { result in
      self.didConnect(result, url)
    }
    phase = .connecting(connector)
  }

  private func didConnect(_ result: Result<StreamConnection, StreamError>, _ url: PeerURL) {
    switch result {
    case .failure(let error):
      cannotConnect = true
      phase = .waiting
      failed(error.description)
      if error.isRefusedOrClosed { peer.wasTurnedAway(at: url) }
    case .success(let connection):
      cannotConnect = false
      phase = .opening(connection)
      connection.keepTLSBuffers()
      codec = HTTP1ClientCodec()
      messages = MessageStreamDecoder()
      appends = MsgAppV2Decoder(local: hub.configuration.id, remote: peer.id)
      refusal = nil
      failure = nil
      lastHeard = hub.now
      connection.startReading(onBytes: { self.receive($0) }, onEnd: { self.didEnd($0) })
      connection.write(request(to: url))
    }
  }

  private func request(to url: PeerURL) -> Bytes {
    var bytes: Bytes = []
    HTTP1Encoder.requestHead(
      method: "GET", target: kind.path + hub.configuration.id.hex, host: url.authority,
      headers: hub.raftHeaders + [HTTPField("X-Raft-To", peer.id.hex)], to: &bytes)
    return bytes
  }

  // MARK: Reading

  private func receive(_ bytes: UnsafeRawBufferPointer) {
    heardSinceTick = true
    do throws(HTTP1Error) {
      try codec.receive(bytes) { note($0) }
    } catch {
      if failure == nil { failure = "\(error)" }
    }
    if let failure { lost(failure) }
  }

  private func note(_ event: HTTP1ClientEvent) {
    // After the first failure the rest of the bytes means nothing.
    guard failure == nil else { return }
    switch event {
    case .head(let head): noteHead(head)
    case .body(let bytes):
      if refusal != nil {
        let room = Self.refusalBytesMax - (refusal?.body.count ?? 0)
        refusal?.body.append(contentsOf: bytes.prefix(max(0, room)))
      } else {
        decode(bytes)
      }
    case .end:
      if let refusal { failure = explain(refusal.status, refusal.body) } else { failure = "EOF" }
    }
  }

  private func noteHead(_ head: HTTP1ResponseHead) {
    guard head.status == 200 else {
      refusal = (head.status, [])
      return
    }
    let version = head.headers.first("X-Server-Version").map(Release.init) ?? .unstated
    guard let version, version.behaviour.hasRaftStreams else {
      failure = "unsupported stream type"
      return
    }
    guard !hub.excludes(version) else { return failure = PeerRefusal.incompatibleVersionText }
    guard case .opening(let connection) = phase else { return }
    peer.version = version
    phase = .streaming(connection)
    peer.didOpen(self)
  }

  private func decode(_ bytes: UnsafeRawBufferPointer) {
    // Without HTTP's framing, as the sender counts them.
    peer.metrics.receivedBytes.increment(by: UInt64(bytes.count))
    do throws(WireError) {
      switch kind {
      case .message: try messages.feed(bytes) { peer.didReceive($0) }
      case .msgapp: try appends.feed(bytes) { peer.didReceive($0) }
      }
    } catch {
      failure = "\(error)"
    }
  }

  /// Interprets an error response as etcd does.
  private func explain(_ status: Int, _ body: Bytes) -> String {
    let text = String(decoding: body, as: UTF8.self).split(separator: "\n").first ?? ""
    switch status {
    case 410:
      hub.wasRemoved(by: peer.id)
      return "the member has been permanently removed from the cluster"
    case 404: return "peer \(peer.id.hex) failed to find local node \(hub.configuration.id.hex)"
    case 412:
      peer.didMeetRefusal(String(text))
      return String(text)
    default: return "unhandled error \"\(text)\" when http status code is \(status)"
    }
  }

  // MARK: Ending

  private func didEnd(_ error: StreamError?) {
    if failure == nil, let refusal { failure = explain(refusal.status, refusal.body) }
    let isUnanswered = !isStreaming && failure == nil && error?.isRefusedOrClosed != false
    let url = url
    lost(failure ?? error?.description ?? "EOF")
    if isUnanswered, let url { peer.wasTurnedAway(at: url) }
  }

  func lost(_ reason: String) {
    let wasStreaming = isStreaming
    closeConnection()
    if case .stopped = phase { return }
    phase = .waiting
    if wasStreaming { peer.didClose(self, reason) }
    failed(reason)
  }

  private func failed(_ reason: String) {
    if let url { peer.addresses.failed(url) }
    peer.deactivate("failed to dial \(hub.configuration.id.hex) on \(kind.name): \(reason)")
    // Without a wait, unless the last attempt was a moment ago.
    let now = hub.now
    if now >= dialDue, case .waiting = phase { dial(now) }
  }
}

extension StreamError {
  /// Whether the other end has turned the connection away. Timeouts, unknown names, certificates and
  /// a lack of descriptors say nothing about its process. TLS passes on only the text of an error.
  fileprivate var isRefusedOrClosed: Bool {
    ["connection refused", "connection reset by peer", "broken pipe", "EOF"].contains {
      description.hasSuffix($0)
    }
  }
}
