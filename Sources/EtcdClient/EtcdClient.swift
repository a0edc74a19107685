// The client: construction and life.

package import ApusActors
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf
import Synchronization

// This type is large so that a program finds every etcd call under one name. The calls hold no
// state, and are grouped in folders by service.

/// A client for an etcd or Apus cluster.
///
/// ```swift
/// let client = try EtcdClient(endpoints: ["http://127.0.0.1:2379"])
/// defer { client.close() }
///
/// try await client.put("greeting", "hello, swift")
/// ```
///
/// Create one client for the whole program, and use it from any task. Calls are distributed
/// round-robin over the healthy members. If no member is reachable, a call waits until its timeout.
/// Cancelling a task cancels its call.
public final class EtcdClient: Sendable {
  package let endpoints: [Endpoint]
  package let configuration: Configuration
  let namespace: KeyNamespace
  let core: ClientCore
  /// Closes the connections when this client and all that were made of it are gone.
  private let lifetime: Lifetime

  private final class Lifetime: Sendable {
    let core: ClientCore
    init(_ core: ClientCore) { self.core = core }
    deinit { core.close() }
  }

  /// Creates a client. The first call opens the connections.
  ///
  /// - Parameter endpoints: The client URLs of the cluster's members, such as
  ///   `https://10.0.0.1:2379`. Each endpoint's scheme decides whether it uses TLS. An endpoint
  ///   without a scheme uses TLS if ``Configuration/tls`` is set or another endpoint uses TLS.
  /// - Throws: Code ``EtcdClientError/Code/invalidArgument`` if an endpoint is malformed or a
  ///   certificate cannot be read.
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
    namespace = KeyNamespace()
    self.configuration = configuration
    do {
      let own = try loop ?? EventLoop()
      if loop == nil { try own.start(name: "etcd-client") }
      core = ClientCore(
        pool: ChannelPool(endpoints: endpoints, configuration: configuration, loop: own),
        ownsLoop: loop == nil)
      lifetime = Lifetime(core)
    } catch {
      throw EtcdClientError(.internal, "the client cannot be started: \(error)")
    }
  }

  private init(_ other: EtcdClient, configuration: Configuration, namespace: KeyNamespace) {
    self.namespace = namespace
    endpoints = other.endpoints
    core = other.core
    lifetime = other.lifetime
    self.configuration = configuration
  }

  /// Returns a client with a different request timeout. It shares this client's connections.
  ///
  /// ```swift
  /// let greeting = try await client.with(timeout: .milliseconds(200)).get("greeting")
  /// ```
  ///
  /// - Parameter timeout: The timeout of each call, including the wait for a connection; nil for
  ///   none.
  public func with(timeout: Duration?) -> EtcdClient {
    var configuration = self.configuration
    configuration.requestTimeout = timeout
    return EtcdClient(self, configuration: configuration, namespace: namespace)
  }

  /// Returns a client that sees only the keys under `prefix`. It shares this client's connections.
  ///
  /// ```swift
  /// let shop = client.with(namespace: "shop/")
  /// try await shop.put("color", "red")  // Stored as "shop/color".
  /// ```
  ///
  /// The prefix is added to the keys of reads, writes, transactions, watches, locks and elections,
  /// and removed from their results. Namespaces can be nested. They do not apply to ``auth``, whose
  /// permissions name the stored keys, or to ``maintenance``.
  public func with(namespace prefix: some BytesConvertible) -> EtcdClient {
    let nested = KeyNamespace(prefix: namespace.prefix + prefix.etcdBytes.data)
    return EtcdClient(self, configuration: configuration, namespace: nested)
  }

  /// The endpoints in use. They change only with ``Configuration/endpointRefreshInterval``.
  public var currentEndpoints: [String] { endpointsInUse.map(\.description) }

  package var endpointsInUse: [Endpoint] { core.pool.endpoints.withLock { $0 } }

  /// Cancels all calls and closes the connections, without waiting. This also closes the clients
  /// that share them. A client is closed automatically when the last reference to it is released.
  public func close() { core.close() }
}
