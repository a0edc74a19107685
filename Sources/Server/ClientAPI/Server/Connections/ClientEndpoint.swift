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
  let connections: Connections
  private let sessions: GRPCServerContext
  private let secureSessions: GRPCServerContext
  /// Output on its way from a session to its socket. One for all: memory that every connection has to
  /// itself has left the processor's caches by the time it is used again.
  private var output = Bytes()

  init(protocols: Protocols, services: Services, connections: Connections) {
    self.protocols = protocols
    self.services = services
    self.connections = connections
    var configuration = services.turn.session
    configuration.acceptsHTTP = protocols != .grpc
    sessions = GRPCServerContext(configuration)
    // etcd serves TLS by Go's http.Server, which knows no policy for pings (grpc-go, ServeHTTP): clients
    // are set up for that. nghttp2 ends those that leave its answers unread.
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
