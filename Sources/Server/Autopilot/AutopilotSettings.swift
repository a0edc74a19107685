/// A member's name and the URLs at which its peers reach it.
public struct MemberAddress: Codable, Equatable, Sendable {
  public let name: String
  /// Sorted.
  public let peerURLs: [String]

  public init(name: String, peerURLs: [String]) {
    self.name = name
    self.peerURLs = peerURLs.sorted()
  }
}

/// The flags of one member, as far as they concern membership and leadership.
public struct AutopilotSettings: Sendable {
  /// The priority of a member without `--leader-priority`, and of an etcd member.
  public static let defaultPriority = 1

  public var address: MemberAddress
  /// `--initial-cluster`.
  public var listed: [MemberAddress]
  public var clusterToken = ""
  /// `--membership=auto`.
  public var isAutomatic = true
  /// False with `--initial-cluster-state=existing`.
  public var mayFound = true
  /// `--leaving-members`.
  public var leaving: [String] = []
  /// Whether every request on the peer port comes with a verified certificate.
  public var verifiesPeers = false
  public var maxLearners = 1
  /// Whether this process joins as a learner that is never promoted automatically.
  public var isPermanentLearner = false
  public var priority = defaultPriority
  /// `--leader-handover`.
  public var handsOver = true
  /// The heartbeat intervals in an election timeout.
  public var electionTicks = 10
  /// All waiting times are multiples of it, so they grow with the latency of the network.
  public var electionTimeout: Duration = .seconds(1)

  public init(address: MemberAddress, listed: [MemberAddress]) {
    self.address = address
    self.listed = listed
  }

  public var isLeaving: Bool { leaving.contains(address.name) }

  /// Between two rounds of requests to the other members.
  public var pollInterval: Duration { electionTimeout / 2 }

  /// How long a member that is not in a cluster waits for the responses of one round.
  public var pollTimeout: Duration { .seconds(1) + electionTimeout }

  /// Sorted by name. The first voter decides when the cluster is founded.
  var founders: [MemberAddress] {
    listed.filter { !leaving.contains($0.name) }.sorted { $0.name < $1.name }
  }
}
