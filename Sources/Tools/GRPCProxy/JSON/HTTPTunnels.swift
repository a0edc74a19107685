import ApusActors
import ApusBase
import ApusHTTP
import ApusHTTP1
import ApusTLS
import EtcdClient

/// Opens the connections on which clients of the JSON API reach a member. Over HTTP/1, each
/// client has one to itself, so streams and WebSockets work too. Loop thread only.
///
/// Each buffers about 256 KiB outside `--memory-budget`.
final class HTTPTunnels {
  /// Short, because another member can take the client.
  private static let connectTimeout: Duration = .seconds(2)
  static let unreachable = Page(
    502, "apus: the proxy cannot reach any member; check its --endpoints")

  private let origins: OriginPolicy
  private let hasNamespace: Bool
  private let client: EtcdClient
  private let security: TLSContextSource?
  private let loop: EventLoop
  private var count = 0

  init(client: EtcdClient, options: ProxyOptions, loop: EventLoop) {
    self.client = client
    self.loop = loop
    origins = options.origins
    hasNamespace = !options.namespace.isEmpty
    security = options.security.members.map { source in
      var settings = source.settings
      settings.protocols = ["http/1.1"]
      return TLSContextSource(.client, settings)
    }
  }

  var showsCertificate: Bool { security?.settings.certificateFile.isEmpty == false }

  /// Clients of the JSON API ask for the version first, to choose among its prefixes.
  static func covers(_ path: String) -> Bool { path.hasPrefix("/v3") || path == "/version" }

  /// Why a request is not relayed; nil if it is. The member cannot judge its origin, because it
  /// does not know that the browser has shown a certificate to the proxy.
  func refusal(of headers: HTTP1Headers) -> Page? {
    if hasNamespace { return Page(501, "apus: the JSON API would bypass --namespace; use gRPC") }
    guard origins.refuses(headers) else { return nil }
    let (code, text) = (OriginPolicy.refusal.code, JSONValue.string(OriginPolicy.refusal.message))
    let body: JSONValue = ["error": text, "code": .int(code.rawValue), "message": text]
    return Page(403, type: "application/json", body: body.encoded)
  }

  /// - Parameter completion: gets nil if no member accepts the connection.
  func connect(_ completion: @escaping (StreamConnection?) -> Void) {
    let endpoints = client.endpointsInUse
    count += 1
    let first = count % endpoints.count
    connect(toFirstOf: endpoints[first...] + endpoints[..<first], completion)
  }

  private func connect(
    toFirstOf endpoints: ArraySlice<Endpoint>, _ completion: @escaping (StreamConnection?) -> Void
  ) {
    guard let endpoint = endpoints.first else { return completion(nil) }
    let source = endpoint.isSecure == false ? nil : security
    Connector.connect(
      to: endpoint.address, lastKnownIP: client.lastKnownIP(of: endpoint),
      timeout: Self.connectTimeout, loop: loop,
      security: source.map { TLSDialer(source: $0, serverName: endpoint.serverName) }
    ) { [self] result in
      switch result {
      case .success(let connection): completion(connection)
      case .failure: connect(toFirstOf: endpoints.dropFirst(), completion)
      }
    }
  }
}
