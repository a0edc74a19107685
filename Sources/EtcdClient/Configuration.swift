// What a client may choose.

package import ApusTLS
public import Logging

extension EtcdClient {
  /// Settings of a client. All have defaults.
  public struct Configuration: Sendable {
    /// Time limit of a call, waiting for a connection included; nil waits for ever.
    public var requestTimeout: Duration? = .seconds(5)
    /// Time limit of one attempt to connect, encryption included.
    public var connectTimeout: Duration = .seconds(5)
    /// A quiet connection with open calls is asked for a sign of life after this; nil for never.
    /// Less than ten seconds count as ten, because servers end connections that ask too often.
    public var keepaliveInterval: Duration? = .seconds(10)
    /// A connection that gives no sign of life for so long is given up, and its calls go elsewhere.
    public var keepaliveTimeout: Duration = .seconds(6)
    /// Have members that are cut off from their leader refuse calls, so that watches move to those
    /// that are not.
    public var requiresLeader = false
    /// Certificates. Nil makes plain connections, except to endpoints that begin with `https`:
    /// those are verified with the roots of the system.
    public var tls: TLS?
    /// Who the client is, for clusters with authentication.
    public var credentials: Credentials?
    /// Hears of connections that come and go (`debug`), and of what went wrong and is tried again
    /// (`info`). Nothing is logged without one.
    public var logger = Logger(label: "etcd-client") { _ in SwiftLogNoOpLogHandler() }

    package var sendMessageBytesMax = 2 << 20
    package var receiveMessageBytesMax = Int(Int32.max)
    package var userAgent = "apus-client"
    /// The name that certificates of members have to bear, whatever `tls` says.
    package var serverName: String?
    /// Responses of a stream that wait for the reader before the server is slowed down.
    package var streamBufferMax = 64

    /// The defaults.
    public init() {}

    /// Whom the certificate at an endpoint has to name.
    func serverName(at endpoint: Endpoint) -> String {
      serverName ?? tls?.serverName ?? endpoint.serverName
    }
  }

  /// Who a client is.
  public enum Credentials: Sendable, Equatable {
    /// The client logs in with these when a member asks for it, and again when its token runs out.
    case password(user: String, password: String)
    /// A token that was made elsewhere. It is never renewed.
    case token(String)
  }

  /// Certificates of a client. Files are PEM, and read again when they change.
  public struct TLS: Sendable {
    package let source: TLSContextSource
    let serverName: String?

    /// - Parameters:
    ///   - trustedRoots: file of the authorities that may vouch for a member; nil for those of the
    ///     system.
    ///   - certificate: file of the client's own certificate, for clusters that ask for one.
    ///   - privateKey: file of the key to it.
    ///   - serverName: the name that members' certificates have to bear; nil for the host of each
    ///     endpoint.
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

    /// What settings start from: gRPC servers want to hear of HTTP/2.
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
