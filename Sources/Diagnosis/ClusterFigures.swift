import ApusBase

/// What is known of a cluster: the figures that a ``Checkup`` judges. Whoever asks the members fills them in.
public struct ClusterFigures: Sendable {
  public struct Alarm: Equatable, Sendable {
    public let member: UInt64
    /// `NOSPACE`, `CORRUPT`.
    public let name: String

    public init(member: UInt64, name: String) {
      self.member = member
      self.name = name
    }
  }

  public var members: [MemberFigures]
  public var alarms: Result<[Alarm], Unseen>
  public var keys: Result<KeySample, Unseen>
  /// Seconds since 1970, by the clock of who looks.
  public var time: Double
  /// Seconds between ``MemberFigures/earlier`` and ``MemberFigures/metrics``.
  public var window: Double
  /// Members do not tell theirs.
  public var electionTimeout = Duration.seconds(1)
  /// False if whoever looked is not told of them.
  public var seesCertificates = true

  public init(
    members: [MemberFigures], alarms: Result<[Alarm], Unseen>, keys: Result<KeySample, Unseen>,
    time: Double, window: Double
  ) {
    self.members = members
    self.alarms = alarms
    self.keys = keys
    self.time = time
    self.window = window
  }
}

/// Why a figure is missing.
public struct Unseen: Error, Equatable, Sendable {
  public let reason: String

  public init(_ reason: String) { self.reason = reason }
}

/// What is known of one member.
public struct MemberFigures: Sendable {
  /// What a member says of itself.
  public struct Status: Equatable, Sendable {
    public var version = ""
    /// 0 if it knows none.
    public var leader: UInt64 = 0
    public var term: UInt64 = 0
    public var index: UInt64 = 0
    public var appliedIndex: UInt64 = 0
    public var revision: Int64 = 0
    public var size: Int64 = 0
    public var sizeInUse: Int64 = 0

    public init() {}
  }

  public let id: UInt64
  /// Empty if it was announced to the cluster and has never started.
  public let name: String
  /// Where it was asked.
  public let endpoint: String
  public var isLearner = false
  public var status: Result<Status, Unseen>
  /// Its metrics, and those from ``ClusterFigures/window`` seconds before.
  public var metrics: Metrics?
  public var earlier: Metrics?
  /// Why there are none, although the member answers.
  public var metricsFailure: String?
  /// How long its answer took, in seconds.
  public var answerTime: Double?
  /// Between which values its clock is ahead of that of who looks, in seconds.
  public var clockLead: ClosedRange<Double>?
  /// Seconds since 1970 at which its certificate ends; nil without TLS.
  public var certificateEnd: Int64?

  public init(id: UInt64, name: String, endpoint: String, status: Result<Status, Unseen>) {
    self.id = id
    self.name = name
    self.endpoint = endpoint
    self.status = status
  }

  /// How findings call it.
  var label: String { name.isEmpty ? String(id, radix: 16) : name }

  var answer: Status? { try? status.get() }

  /// By how much a counter has grown between the two looks.
  func growth(_ name: String) -> Double? {
    guard let now = metrics?[name], let before = earlier?[name], now >= before else { return nil }
    return now - before
  }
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
