import ApusHTTP
import ApusHTTP1

/// Checks every request in a tunnel, because a browser uses one connection for several pages.
final class TunnelGuard {
  private let tunnels: HTTPTunnels
  private let codec = HTTP1ServerCodec()
  private var asksForUpgrade = false

  init(_ tunnels: HTTPTunnels) { self.tunnels = tunnels }

  /// Takes the client's next bytes, and returns a response if they must not reach the member.
  func refusal(of bytes: UnsafeRawBufferPointer) -> Page? {
    var refusal: Page?
    do throws(HTTP1Error) {
      try codec.receive(bytes) { event in
        guard case .head(let head) = event else { return }
        refusal = refusal ?? tunnels.refusal(of: head.headers)
        asksForUpgrade = head.headers.contains("upgrade")
      }
    } catch {
      // The frames of a WebSocket are not HTTP. A member that has refused the upgrade rejects them.
      if asksForUpgrade, error != .headTooLarge { return refusal }
      return refusal ?? Page(error)
    }
    return refusal
  }
}
