/// What is known of an address that the user has given, whichever member is behind it.
public struct EndpointFigures: Sendable {
  /// Who answers at an endpoint.
  public struct Identity: Sendable {
    public let cluster: UInt64
    public let member: UInt64
    /// The IDs in its member list. A learner does not serve that list.
    public var members: Set<UInt64>?
    /// Its own client URLs in that list.
    public var clientURLs: [String]?
    /// Nil if it knows no leader.
    public var leader: (id: UInt64, term: UInt64)?
    /// When its process started, in seconds since 1970.
    public var startTime: Double?

    public init(cluster: UInt64, member: UInt64) {
      self.cluster = cluster
      self.member = member
    }
  }

  public let address: String
  public let identity: Result<Identity, Unseen>
  /// See ``MemberFigures/metricsOnly``.
  public var metricsOnly: Metrics?
  /// Whether a member advertises this address, so that its failure is reported for that member.
  public var isMemberURL = false

  public init(address: String, identity: Result<Identity, Unseen>) {
    self.address = address
    self.identity = identity
  }
}
