import ApusActors
import ApusBase
import ApusHTTP

/// What the connections of one address have in common.
///
/// Belongs to the server's thread.
public final class ClientEndpoint {
  /// Which protocols the address serves.
  public enum Protocols: Sendable {
    case all, grpc, http
    /// Metrics and health only, from the process's start on.
    case metrics

    var servesGRPC: Bool { self == .all || self == .grpc }
  }

  let protocols: Protocols
  let services: Services
  let http: any HTTPService
  let connections: Connections
  private let sessions: GRPCServerContext
  private let secureSessions: GRPCServerContext
  /// The buffer between a session and its socket. All connections share it, because a
  /// per-connection buffer would be evicted from the CPU caches between uses.
  private var output = Bytes()

  init(protocols: Protocols, services: Services, http: any HTTPService, connections: Connections) {
    self.protocols = protocols
    self.services = services
    self.http = http
    self.connections = connections
    var configuration = services.pipeline.session
    configuration.acceptsHTTP = protocols != .grpc
    sessions = GRPCServerContext(configuration)
    // etcd serves TLS through Go's http.Server, which does not limit pings (grpc-go, ServeHTTP),
    // and clients rely on that. nghttp2 still disconnects a client that does not read the
    // acknowledgements.
    var lenient = configuration
    lenient.enforcesPingPolicy = false
    secureSessions = GRPCServerContext(lenient)
  }

  func sessions(of stream: StreamConnection) -> GRPCServerContext {
    stream.filter == nil ? sessions : secureSessions
  }

  /// Calls `body` with an empty array. Calls inside of `body` get another.
  func withOutputBuffer<Result>(_ body: (inout Bytes) -> Result) -> Result {
    var buffer = Bytes()
    swap(&buffer, &output)
    buffer.removeAll(keepingCapacity: true)
    defer { swap(&buffer, &output) }
    return body(&buffer)
  }
}
