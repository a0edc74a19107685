import ApusActors
import ApusHTTP
import ApusHTTP1
import ApusTCPGateway

/// Reads the first bytes of a connection, and hands it to the handler of that protocol. Its
/// stream keeps it alive. Loop thread only.
final class Reception {
  private enum Phase {
    case sniffing(ProtocolSniffer)
    /// An HTTP/1 request has begun. Its bytes are kept, because a member may have to get them.
    case readingHead(HTTP1ServerCodec, received: [UInt8])
    /// The one response of this connection is under way, and further input is dropped.
    case answering
    case handedOver(StreamConnection.BytesHandler, StreamConnection.EndHandler)
    case closed
  }

  private let stream: StreamConnection
  private let proxy: Proxy
  /// False at the listener for metrics.
  private let servesCalls: Bool
  private let timeout: LoopTimer
  private var phase = Phase.sniffing(ProtocolSniffer())

  init(_ stream: StreamConnection, proxy: Proxy, servesCalls: Bool) {
    self.stream = stream
    self.proxy = proxy
    self.servesCalls = servesCalls
    timeout = LoopTimer(loop: stream.loop) { stream.close() }
  }

  func start() {
    timeout.schedule(after: ProxyLimits.greetingTime)
    stream.onClose = { [self] in
      timeout.cancel()
      phase = .closed
    }
    stream.startReading(onBytes: receive, onEnd: end)
  }

  private func receive(_ bytes: UnsafeRawBufferPointer) {
    switch phase {
    case .handedOver(let onBytes, _): onBytes(bytes)
    case .sniffing(var sniffer):
      switch sniffer.receive(bytes) {
      case .needMore: return phase = .sniffing(sniffer)
      case .http1: phase = .readingHead(HTTP1ServerCodec(), received: [])
      case .http2:
        let connection = ProxyConnection(stream, proxy: proxy, servesCalls: servesCalls)
        handOver(connection.receive) { _ in connection.close() }
      }
      sniffer.takeBytes().withUnsafeBytes(receive)
    case .readingHead(let codec, let received): readHead(bytes, codec, received + bytes)
    case .answering, .closed: break
    }
  }

  private func end(_ error: StreamError?) {
    switch phase {
    case .handedOver(_, let onEnd): onEnd(error)
    // A client of HTTP/1 may finish sending before it has the response.
    case .answering where error == nil: break
    default: stream.close()
    }
  }

  private func handOver(
    _ onBytes: @escaping StreamConnection.BytesHandler,
    _ onEnd: @escaping StreamConnection.EndHandler
  ) {
    timeout.cancel()
    phase = .handedOver(onBytes, onEnd)
  }

  // MARK: HTTP/1

  private func readHead(
    _ bytes: UnsafeRawBufferPointer, _ codec: HTTP1ServerCodec, _ received: [UInt8]
  ) {
    var head: HTTP1RequestHead?
    do throws(HTTP1Error) {
      try codec.receive(bytes) { if case .head(let read) = $0, head == nil { head = read } }
    } catch {
      guard head != nil else {
        return respond(Page(error))
      }
    }
    guard let head else { return phase = .readingHead(codec, received: received) }
    phase = .answering
    guard servesCalls, HTTPTunnels.covers(head.path) else {
      return proxy.pages.serve(head.path) { self.respond($0, omitsBody: head.method == "HEAD") }
    }
    if let refusal = proxy.tunnels.refusal(of: head.headers) { return respond(refusal) }
    tunnel(received)
  }

  private func tunnel(_ received: [UInt8]) {
    stream.pauseReading()
    proxy.tunnels.connect { [self] member in
      guard case .answering = phase else { return member?.close() ?? () }
      if let member {
        Relay(client: stream, endpoint: member).start(readClient: handOverToTunnel, onSilence: {})
        received.withUnsafeBytes(receive)
      } else {
        respond(HTTPTunnels.unreachable)
      }
      stream.resumeReading()
    }
  }

  private func handOverToTunnel(
    _ onBytes: @escaping StreamConnection.BytesHandler,
    _ onEnd: @escaping StreamConnection.EndHandler
  ) {
    let requests = TunnelRequests(proxy.tunnels)
    let check: StreamConnection.BytesHandler = { [weak self] bytes in
      if let refusal = requests.relay(bytes, to: onBytes) { self?.respond(refusal) }
    }
    handOver(check, onEnd)
  }

  private func respond(_ page: Page, omitsBody: Bool = false) {
    phase = .answering
    var output: [UInt8] = []
    HTTP1Encoder.response(
      status: page.status, headers: page.headers, body: page.body, keepAlive: false,
      omitsBody: omitsBody, to: &output)
    stream.write(output)
    stream.closeWhenFlushed()
  }
}
