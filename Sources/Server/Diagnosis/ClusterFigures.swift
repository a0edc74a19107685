import ApusBase
public import ApusUsage

/// What is known of a cluster: the figures that a ``Checkup`` judges. Whoever asks the members fills them in.
public struct ClusterFigures: Sendable {
  public struct Alarm: Equatable, Sendable {
    public let member: UInt64
    /// `NOSPACE`, `CORRUPT`.
    public let name: String

    /// Reads one of the errors of a status response: `memberID:7 alarm:NOSPACE`. The ID is left out
    /// if it is 0.
    init?(statusError: String) {
      let words = statusError.split(separator: " ")
      func field(_ prefix: String) -> Substring? {
        words.first { $0.hasPrefix(prefix) }?.dropFirst(prefix.count)
      }
      guard words.count <= 2, let name = field("alarm:") else { return nil }
      self.name = String(name)
      member = field("memberID:").flatMap { UInt64($0) } ?? 0
    }
  }

  public var members: [MemberFigures]
  /// Empty for the web UI, which reaches all members through one of them.
  public var endpoints: [EndpointFigures] = []
  public var keys: Result<KeySample, Unseen>
  /// Seconds since 1970, by the observer's clock.
  public var time: Double
  /// Seconds between ``MemberFigures/earlier`` and ``MemberFigures/metrics``.
  public var window: Double
  /// Members do not report theirs.
  public var electionTimeout = Duration.seconds(1)

  public init(
    members: [MemberFigures], keys: Result<KeySample, Unseen>, time: Double, window: Double
  ) {
    self.members = members
    self.keys = keys
    self.time = time
    self.window = window
  }

  /// The alarms of the most recent member; nil if none answers. They come from its status, because
  /// the Alarm RPC needs a quorum and appends an entry to the Raft log.
  public var alarms: [Alarm]? {
    members.compactMap(\.answer).max { $0.appliedIndex < $1.appliedIndex }?.errors
      .compactMap { Alarm(statusError: $0) }
  }

  /// Entries that other members have committed and this one has not applied.
  public func lag(of member: MemberFigures) -> UInt64? {
    let newest = members.compactMap { $0.answer?.index }.max() ?? 0
    return member.answer.map { newest - min(newest, $0.appliedIndex) }
  }

  /// Whether the member takes part in the cluster, even if the observer cannot reach it: it
  /// responds, or a member that has a leader is connected to it.
  public func isRunning(_ member: MemberFigures) -> Bool {
    let id = member.id.hex
    return member.isResponsive
      || members.contains { witness in
        guard let metrics = witness.metrics, witness.answer?.leader != 0 else { return false }
        return metrics.series("etcd_network_active_peers").contains {
          $0.value > 0 && $0["Remote"] == id
        }
      }
  }

  /// The metrics of every process that has any, whether it serves requests or not.
  var reports: [(name: String, metrics: Metrics)] {
    members.compactMap { member in (member.metrics ?? member.metricsOnly).map { (member.label, $0) }
    }
      + endpoints.filter { !$0.isMemberURL }.compactMap { endpoint in
        endpoint.metricsOnly.map { (endpoint.address, $0) }
      }
  }

  /// Most checks ignore ``MemberFigures/metricsOnly``.
  var whyNoMetrics: String {
    members.contains { $0.answer != nil } ? "no metrics" : "no member reports its status"
  }

  /// How long ago a Unix time was, for people.
  func age(of moment: Double) -> String { NumberText.time(seconds: max(1, time - moment)) }
}

/// Why a figure is missing.
public struct Unseen: Error, Equatable, Sendable {
  public let reason: String

  public init(_ reason: String) { self.reason = reason }
}

/// What is known of one member.
public struct MemberFigures: Sendable {
  public enum Role: Sendable { case voter, learner }

  /// What a member says of itself.
  public struct Status: Equatable, Sendable {
    public var cluster: UInt64 = 0
    public var version = ""
    /// 0 if it knows none.
    public var leader: UInt64 = 0
    public var term: UInt64 = 0
    public var index: UInt64 = 0
    public var appliedIndex: UInt64 = 0
    public var revision: Int64 = 0
    public var size: Int64 = 0
    public var sizeInUse: Int64 = 0
    public var errors: [String] = []
    public var isLearner = false
    /// Its own member list, if it serves that.
    public var roles: [UInt64: Role]?

    public init() {}
  }

  public let id: UInt64
  /// Empty until a member that was added has caught up and published its name.
  public let name: String
  /// Where it was asked.
  public let endpoint: String
  public var isLearner = false
  public var status: Result<Status, Unseen>
  /// Its status from ``ClusterFigures/window`` seconds before.
  var earlierAnswer: Status?
  /// Whether it responds on its peer port but offers no status there, as etcd does.
  public var isOpaque = false
  /// Its metrics, and those from ``ClusterFigures/window`` seconds before.
  public var metrics: Metrics?
  public var earlier: Metrics?
  /// The metrics of a process that serves them but no status, such as a member in standby. They say
  /// why; its other series may be zeros.
  public var metricsOnly: Metrics?
  /// The metrics of a member that does not answer the observer, fetched through another member.
  public var relayedMetrics: Metrics?
  /// Why there are no metrics, although the member answers.
  public var metricsFailure: String?
  /// How long its answer took, in seconds.
  public var answerTime: Double?
  /// Between which values its clock is ahead of that of who looks, in seconds.
  public var clockLead: ClosedRange<Double>?
  /// Seconds since 1970 at which its certificate ends; nil without TLS.
  public var certificateEnd: Int64?
  /// Nil if it has not reported them.
  public var slowRequests: [SlowRequest]?

  public init(id: UInt64, name: String, endpoint: String, status: Result<Status, Unseen>) {
    self.id = id
    self.name = name
    self.endpoint = endpoint
    self.status = status
  }

  /// How findings call it.
  var label: String { name.isEmpty ? id.hex : name }

  public var answer: Status? { try? status.get() }

  var isResponsive: Bool { answer != nil || isOpaque }

  /// In seconds. Nil unless it is a permanent learner.
  var permanentLearnerLag: Double? {
    metrics.flatMap { $0.isSet("apus_permanent_learner") ? $0["apus_learner_lag_seconds"] : nil }
  }

  /// Nil for etcd, and for a member without metrics.
  var apusVersion: String? { metrics?.series("apus_build_info").first?["version"] }

  /// A series of `apus_setting`. Nil for etcd.
  func setting(_ name: String) -> Double? {
    metrics?.series("apus_setting").first { $0["name"] == name }?.value
  }

  /// The same figures, with this member's metrics and status from an earlier survey.
  public func compared(with survey: [MemberFigures]) -> MemberFigures {
    var figures = self
    let before = survey.first { $0.id == id }
    (figures.earlier, figures.earlierAnswer) = (before?.metrics, before?.answer)
    return figures
  }

  /// By how much a counter has grown between the two scrapes; nil if the member has restarted.
  public func growth(_ name: String) -> Double? {
    guard let now = metrics?[name], let before = earlier?[name], now >= before else { return nil }
    return now - before
  }
}

extension [MemberFigures] {
  var labels: String { map(\.label).joined(separator: ", ") }
}

extension MemberFigures {
  /// Between which values a member's clock is ahead, by the line `Date` of its answer.
  ///
  /// - Parameters:
  ///   - date: in whole seconds, the rest cut off.
  ///   - sent: when it was asked, by the clock of who looks.
  ///   - received: when it had answered.
  public static func clockLead(
    date: String, sent: Double, received: Double
  ) -> ClosedRange<Double>? {
    guard let seconds = HTTPDate.seconds(date), received >= sent else { return nil }
    return (Double(seconds) - received)...(Double(seconds) + 1 - sent)
  }
}
