import ApusBase
import ApusHTTP
import ApusHTTP1

/// Reads the requests of a tunnel and writes them anew, so that the member gets only requests that
/// the proxy has checked and marked. A browser uses one connection for several pages.
final class TunnelRequests {
  private let tunnels: HTTPTunnels
  private let codec = HTTP1ServerCodec()
  private var isChunked = false
  private var isWebSocket = false

  init(_ tunnels: HTTPTunnels) { self.tunnels = tunnels }

  /// Takes the client's next bytes, and returns a response if they must not reach the member.
  func relay(_ bytes: UnsafeRawBufferPointer, to send: (UnsafeRawBufferPointer) -> Void) -> Page? {
    if isWebSocket {
      send(bytes)
      return nil
    }
    var output = Bytes()
    var refusal: Page?
    do throws(HTTP1Error) {
      try codec.receive(bytes) { event in
        // A client sends no frames before it has the response (RFC 6455, 4.1).
        guard refusal == nil, !isWebSocket else { return }
        switch event {
        case .head(let head):
          refusal = tunnels.refusal(of: head.headers)
          begin(head, in: &output)
        case .body(let body):
          if isChunked { HTTP1Encoder.chunk(body, to: &output) } else { output += body }
        case .end: if isChunked { output += HTTP1Encoder.lastChunk }
        }
      }
    } catch {
      return refusal ?? Page(error)
    }
    if refusal == nil, !output.isEmpty { output.withUnsafeBytes(send) }
    return refusal
  }

  private func begin(_ head: HTTP1RequestHead, in output: inout Bytes) {
    isChunked = head.headers.contains("transfer-encoding")
    isWebSocket = head.headers.all("upgrade").contains { $0.lowercased().contains("websocket") }
    var head = head
    // The proxy could not read the requests of any other protocol.
    head.headers.remove("upgrade")
    head.headers.fields.append(GatewayIdentity.mark)
    if isWebSocket {
      head.headers.remove("connection")
      // A member that declines must not read the following bytes as further requests.
      head.headers.fields += [
        HTTPField("Upgrade", "websocket"), HTTPField("Connection", "Upgrade, close"),
      ]
      if tunnels.showsCertificate { GatewayIdentity.ensureToken(in: &head.headers) }
    }
    HTTP1Encoder.requestHead(head, to: &output)
  }
}
