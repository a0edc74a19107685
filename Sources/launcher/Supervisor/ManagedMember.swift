// One member as the supervisor keeps it.

import ApusActors
import ApusBase
import ApusConfiguration

struct ManagedMember: ~Copyable {
  let plan: MemberPlan
  let arguments: [String]
  let dataPath: String
  let probeTarget: ProbeTarget
  var log: MemberLog
  var phase = MemberPhase.notStarted
  /// It has never had data.
  var isNew: Bool
  /// Whether this process began without data.
  var startedAsNew = false
  let joins: Bool
  var child: ChildProcess?
  var identity: ProcessIdentity?
  var startedAt: Instant = .zero
  /// Also tells one process of the member from the next.
  var starts = 0
  /// This process has served clients.
  var hasServed = false
  var role = MemberRole.unknown
  var output = LineSplitter()
  var errors = LineSplitter()
  var excerpt = LogExcerpt()
  var planner: RestartPlanner
  var restartTimer: LoopTimer?

  /// - Parameters:
  ///   - isNew: it may start without data.
  ///   - joining: the initial cluster of a member that joins a running one.
  static func openingLog(
    _ plan: MemberPlan, of cluster: ClusterFile, isNew: Bool, joining: String? = nil
  ) throws(SystemCallError) -> Self {
    let log = try MemberLog(path: cluster.logPath(of: plan))
    return Self(plan, cluster, log, isNew: isNew, joining: joining)
  }

  /// It must not throw, because Swift 6.2 would then release the initialised fields twice.
  private init(
    _ plan: MemberPlan, _ cluster: ClusterFile, _ log: consuming MemberLog, isNew: Bool,
    joining: String?
  ) {
    self.plan = plan
    self.isNew = isNew
    joins = joining != nil
    arguments = cluster.arguments(for: plan, joining: joining)
    dataPath = cluster.dataPath(of: plan)
    probeTarget = ProbeTarget(plan, in: cluster)
    self.log = log
    planner = RestartPlanner(policy: cluster.restart)
  }

  mutating func prepareRun(at now: Instant) {
    starts += 1
    startedAt = now
    role = .unknown
    hasServed = false
    output = LineSplitter()
    errors = LineSplitter()
    excerpt = LogExcerpt()
    restartTimer?.cancel()
    restartTimer = nil
  }
}
