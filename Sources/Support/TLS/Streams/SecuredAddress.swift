public import ApusActors

/// Where to listen, and what connections go through before they are served.
public struct SecuredAddress {
  public let address: StreamAddress
  public let security: (any StreamSecurity)?

  public init(address: StreamAddress, security: (any StreamSecurity)? = nil) {
    self.address = address
    self.security = security
  }
}
