// What the connections of one loop to one server share: ten thousand times the same would keep it
// out of the processor's caches.

import ApusHTTP
import ApusTLS
import EtcdClient

/// One server of a load, as seen from one loop.
final class LoadServer {
  let endpoint: Endpoint
  /// Nil for plain connections.
  let security: TLSDialer?
  let session: CallSession.Settings
  /// Output of a connection on its way into the socket, for the time of one flush.
  var output: [UInt8] = []

  /// - Parameter token: goes with every call; nil for none.
  init(endpoint: Endpoint, security: TLSDialer?, token: String?) {
    self.endpoint = endpoint
    self.security = security
    var settings = CallSession.Settings(
      fields: RequestFields(
        authority: endpoint.authority, isSecure: security != nil,
        token.map { [HTTPField("token", $0)] } ?? []))
    // No answer ever waits for the generator.
    settings.streamWindowBytes = 16 << 20
    settings.connectionWindowBytes = 256 << 20
    session = settings
  }
}
