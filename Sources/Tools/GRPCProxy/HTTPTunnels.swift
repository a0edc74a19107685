import ApusActors
import ApusTLS
import EtcdClient

/// Opens the connections on which clients of the JSON API reach a member. The proxy only copies
/// their bytes, so streams and WebSockets work too. Loop thread only.
final class HTTPTunnels {
  /// Short, because another member can take the client.
  private static let connectTimeout: Duration = .seconds(2)

  private let client: EtcdClient
  private let security: TLSContextSource?
  private let loop: EventLoop
  private var count = 0

  init(client: EtcdClient, security: TLSContextSource?, loop: EventLoop) {
    self.client = client
    self.loop = loop
    self.security = security.map { source in
      var settings = source.settings
      settings.protocols = ["http/1.1"]
      return TLSContextSource(.client, settings)
    }
  }

  /// Clients of the JSON API ask for the version first, to choose among its prefixes.
  static func covers(_ path: String) -> Bool { path.hasPrefix("/v3") || path == "/version" }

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
      to: endpoint.address, timeout: Self.connectTimeout, loop: loop,
      security: source.map { TLSDialer(source: $0, serverName: endpoint.serverName) }
    ) { [self] result in
      switch result {
      case .success(let connection): completion(connection)
      case .failure: connect(toFirstOf: endpoints.dropFirst(), completion)
      }
    }
  }
}
