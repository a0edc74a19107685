public import ApusActors
public import ApusTLS

/// Opens a member's connections to other members.
public struct PeerDialer: Sendable {
  /// The certificate and the CAs for `https` URLs.
  public let certificates: TLSContextSource
  /// The IP address that connections leave from. With nil, the kernel chooses it.
  public let localAddress: String?

  public init(
    certificates: TLSContextSource = TLSContextSource(.client, TLSSettings()),
    localAddress: String? = nil
  ) {
    self.certificates = certificates
    self.localAddress = localAddress
  }

  /// Starts a ``Connector``. Loop thread only.
  ///
  /// - Parameter serverName: the host that the peer's certificate must name; nil for plaintext.
  @discardableResult
  public func connect(
    to address: ConnectAddress, serverName: String?, timeout: Duration,
    handshakeTimeout: Duration? = nil, loop: EventLoop,
    scratch: @autoclosure () -> TLSScratch = TLSScratch(),
    completion: @escaping Connector.Completion
  ) -> Connector {
    Connector.connect(
      to: address, from: localAddress, timeout: timeout, handshakeTimeout: handshakeTimeout,
      loop: loop,
      security: serverName.map {
        TLSDialer(source: certificates, serverName: $0, scratch: scratch())
      }, completion: completion)
  }
}
