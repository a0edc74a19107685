// The client: construction and life.

package import ApusActors
import ApusHTTP
import EtcdAPI
import SwiftProtobuf

// Large for one type, so that a program has every call of etcd behind one name. They hold no state; folders go by service.

/// A client of an etcd or Apus cluster.
///
/// ```swift
/// let client = try EtcdClient(endpoints: ["http://127.0.0.1:2379"])
/// defer { client.close() }
///
/// try await client.put("greeting", "hello, swift")
/// ```
///
/// Make one for the whole program and use it from any task. Calls share a connection to each
/// member, go round robin over those that answer, and wait while none does, up to the time limit.
/// Cancelling a task ends its call.
public final class EtcdClient: Sendable {
  package let endpoints: [Endpoint]
  package let configuration: Configuration
  let core: ClientCore
  /// Closes the connections when this client and all that were made of it are gone.
  private let lifetime: Lifetime

  private final class Lifetime: Sendable {
    let core: ClientCore
    init(_ core: ClientCore) { self.core = core }
    deinit { core.close() }
  }

  /// Makes a client. Connections are opened by the first call.
  ///
  /// - Parameter endpoints: client URLs of the cluster's members, such as `https://10.0.0.1:2379`.
  ///   Without a scheme, ``Configuration/tls`` decides whether a connection is encrypted.
  /// - Throws: code ``EtcdClientError/Code/invalidArgument`` for an endpoint that is no address, or
  ///   certificates that cannot be read.
  public convenience init(
    endpoints: [String], configuration: Configuration = Configuration()
  ) throws(EtcdClientError) {
    var parsed: [Endpoint] = []
    for endpoint in endpoints { parsed.append(try Endpoint(endpoint)) }
    try configuration.tls?.check()
    try self.init(endpoints: parsed, configuration: configuration)
  }

  /// Makes a client.
  ///
  /// - Parameter loop: shared with others and run by somebody else; nil starts a thread.
  /// - Throws: ``EtcdClientError`` without endpoints, or if the thread cannot be started.
  package init(
    endpoints: [Endpoint], configuration: Configuration = Configuration(), loop: EventLoop? = nil
  ) throws(EtcdClientError) {
    guard !endpoints.isEmpty else { throw EtcdClientError.noEndpoints }
    self.endpoints = endpoints
    self.configuration = configuration
    do {
      let own = try loop ?? EventLoop()
      if loop == nil { try own.start(name: "etcd-client") }
      core = ClientCore(
        pool: ChannelPool(endpoints: endpoints, configuration: configuration, loop: own),
        ownsLoop: loop == nil)
      lifetime = Lifetime(core)
    } catch {
      throw EtcdClientError(.internal, "start the client: \(error)")
    }
  }

  private init(_ other: EtcdClient, configuration: Configuration) {
    endpoints = other.endpoints
    core = other.core
    lifetime = other.lifetime
    self.configuration = configuration
  }

  /// The same client with another time limit for calls, on the same connections.
  ///
  /// ```swift
  /// let greeting = try await client.with(timeout: .milliseconds(200)).get("greeting")
  /// ```
  ///
  /// - Parameter timeout: of each call, waiting for a connection included; nil waits for ever.
  public func with(timeout: Duration?) -> EtcdClient {
    var configuration = self.configuration
    configuration.requestTimeout = timeout
    return EtcdClient(self, configuration: configuration)
  }

  /// Ends all calls and connections, and returns at once. A client that nobody holds any more is
  /// closed, too.
  public func close() { core.close() }
}
