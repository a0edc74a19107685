// The settings of a client.

package import ApusHTTP
package import ApusTLS
public import Logging

extension EtcdClient {
  /// The settings of a client. All of them have defaults.
  public struct Configuration: Sendable {
    /// The timeout of a call, including the login and the wait for a connection; nil for none.
    public var requestTimeout: Duration? = .seconds(5)
    /// The timeout of one connection attempt, including the TLS handshake.
    public var connectTimeout: Duration = .seconds(5)
    /// How long a connection with calls may be silent before the client sends an HTTP/2 ping; nil
    /// disables pings. The minimum is 10 seconds, because servers disconnect clients that ping often.
    public var keepaliveInterval: Duration? = .seconds(10)
    /// How long the client waits for the response to a ping before it closes the connection.
    public var keepaliveTimeout: Duration = .seconds(6)
    /// How often a member with a watch or a slow call is checked; nil disables health checks.
    ///
    /// Reads and watches leave a member that hangs or is cut off within about twice this time. A
    /// check is one linearizable read. A client with a single endpoint makes none.
    public var healthCheckInterval: Duration? = .seconds(1)
    /// How often the client reads the member list to update its endpoints; nil keeps them fixed.
    ///
    /// The client then uses the advertised client URLs of all voting members. It keeps configured
    /// endpoints that no member has advertised, such as a load balancer. If all configured
    /// endpoints use TLS, it ignores `http://` URLs.
    public var endpointRefreshInterval: Duration?
    /// Whether calls and watches fail with ``EtcdClientError/Reason/noLeader`` if no member has a
    /// leader. By default they wait for an election. Either way, they move to a member that has one.
    public var requiresLeader = false
    /// The TLS certificates. If nil, `https://` endpoints are verified with the system's roots.
    public var tls: TLS?
    /// The client's identity, for clusters with authentication enabled.
    public var credentials: Credentials?
    /// Receives new connections at level `debug`, and failures that the client retries at level
    /// `info`. By default nothing is logged.
    public var logger = Logger(label: "etcd-client") { _ in SwiftLogNoOpLogHandler() }
    /// The largest request that the client sends, 2 MiB by default. The server has a limit of its
    /// own, `--max-request-bytes`.
    public var sendMessageBytesMax = 2 << 20
    /// The largest response that the client accepts, 2 GiB by default.
    public var receiveMessageBytesMax = Int(Int32.max)

    package var userAgent = "apus-client"
    /// Further header fields of every call.
    package var metadata: [HTTPField] = []
    /// Compresses the requests, and accepts compressed responses.
    package var usesGzip = false
    /// The name that certificates of members have to bear, whatever `tls` says.
    package var serverName: String?
    /// Responses of a stream that wait for the reader before the server is slowed down.
    package var streamBufferMax = 64
    /// What a member may send ahead on each stream and on a connection; nil for the session's choice.
    package var windowBytes: (stream: Int, connection: Int)?

    /// Creates the default settings.
    public init() {}

    /// Whom the certificate at an endpoint has to name.
    func serverName(at endpoint: Endpoint) -> String {
      serverName ?? tls?.serverName ?? endpoint.serverName
    }
  }

  /// The identity of a client.
  public enum Credentials: Sendable, Equatable {
    /// The client logs in before its first call, and again when its token expires. The password
    /// takes precedence over the common name of a client certificate.
    case password(user: String, password: String)
    /// A token that was issued elsewhere, such as a JWT. The client never renews it.
    case token(String)
  }

  /// The TLS certificates of a client. The files are in PEM format, and are reloaded when they
  /// change.
  public struct TLS: Sendable {
    package let source: TLSContextSource
    let serverName: String?

    /// - Parameters:
    ///   - trustedRoots: The file of trusted CA certificates; nil uses the system's.
    ///   - certificate: The file of the client certificate, for clusters that require one.
    ///   - privateKey: The file of the client certificate's private key.
    ///   - serverName: The name that the members' certificates must contain; nil uses the host of
    ///     each endpoint.
    public init(
      trustedRoots: String? = nil, certificate: String? = nil, privateKey: String? = nil,
      serverName: String? = nil
    ) {
      var settings = Self.defaults
      settings.trustedCAFile = trustedRoots ?? ""
      settings.certificateFile = certificate ?? ""
      settings.keyFile = privateKey ?? ""
      self.init(TLSContextSource(.client, settings), serverName: serverName)
    }

    package init(_ source: TLSContextSource, serverName: String? = nil) {
      self.source = source
      self.serverName = serverName
    }

    var hasCertificate: Bool { !source.settings.certificateFile.isEmpty }

    /// gRPC servers require that HTTP/2 is offered by ALPN.
    package static var defaults: TLSSettings {
      var settings = TLSSettings()
      settings.protocols = ["h2"]
      return settings
    }

    /// - Throws: code `invalidArgument` for files that cannot be used.
    func check() throws(EtcdClientError) {
      do throws(TLSError) {
        _ = try source.current()
      } catch {
        throw EtcdClientError(.invalidArgument, error.description)
      }
    }
  }
}
