public import ApusBase

/// What a member says about itself, in both the request and the response of `GET /autopilot`.
///
/// Anybody who reaches the peer port can send a request, so a request only makes the receiver ask
/// back. Decisions rest on responses.
public enum Report: Equatable, Sendable {
  case applicant(ApplicantReport)
  case member(MemberReport)

  public var applicant: ApplicantReport? {
    if case .applicant(let report) = self { report } else { nil }
  }

  public var member: MemberReport? {
    if case .member(let report) = self { report } else { nil }
  }
}

/// An object with one of the keys `applicant` and `member`.
extension Report: Codable {
  private enum Key: CodingKey { case applicant, member }

  public init(from decoder: any Decoder) throws {
    let object = try decoder.container(keyedBy: Key.self)
    self =
      try object.decodeIfPresent(ApplicantReport.self, forKey: .applicant).map(Self.applicant)
      ?? .member(object.decode(MemberReport.self, forKey: .member))
  }

  public func encode(to encoder: any Encoder) throws {
    var object = encoder.container(keyedBy: Key.self)
    try object.encodeIfPresent(applicant, forKey: .applicant)
    try object.encodeIfPresent(member, forKey: .member)
  }
}

/// The report of a process that is not a member of any cluster.
public struct ApplicantReport: Codable, Equatable, Sendable {
  public var address: MemberAddress
  /// The ID that it wants. It has never voted or acknowledged an entry under this ID.
  public var id: MemberID
  public var isLeaving: Bool
  /// The founders and the token must be equal on all founders.
  public var founders: [MemberAddress]
  public var clusterToken: String
  /// Whether it has evidence that a cluster exists, or was told not to found one.
  public var refusesToFound: Bool
  /// The cluster that it asks to join or leave; nil until it has found exactly one with a leader.
  public var cluster: ClusterID?
  /// Only release 0.7.0 reads this. Without it, a voter would leave the founding to a learner.
  var defersToVoters: Bool? = true
}

/// The report of a running member.
public struct MemberReport: Codable, Equatable, Sendable {
  public var view: ClusterView
  /// Nil for etcd, which only lists its members.
  public var pilot: PilotReport?

  public init(view: ClusterView, pilot: PilotReport? = nil) {
    self.view = view
    self.pilot = pilot
  }

  var isLeader: Bool { pilot.map { $0.id == $0.leader } ?? false }
  var priority: Int { pilot?.priority ?? AutopilotSettings.defaultPriority }
}

/// The part of a member's report that comes from its ``Autopilot``.
public struct PilotReport: Codable, Equatable, Sendable {
  public var id: MemberID
  /// 0 if the member knows no leader.
  public var leader: MemberID
  public var isAutomatic: Bool
  public var isLeaving: Bool
  public var priority: Int
  /// See ``LeaderFitness``.
  public var canLead: Bool
  /// Its `--initial-cluster`.
  public var listed: [MemberAddress]
  /// On the leader: why it does not grant a request to join or leave, by member name.
  public var refusals: [String: Obstacle]
  /// See ``DelayHistory/reported``.
  public var delays: Delays
  public var hasSpace: Bool
  /// Only release 0.7.0 reads this. Without it, a leader would not exceed `--max-learners`.
  var acceptsExtraLearner: Bool? = true
}
