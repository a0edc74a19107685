import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusDataDirectory
import ApusIntegrity
import RaftActor
import StoreActor

/// A host of the `autopilot` layer: its flags, its disk and its process.
final class Machine {
  /// What the operator has decided for it, beyond its flags.
  enum Purpose { case voter, learner, removed }

  /// The process of a member.
  final class Member {
    var core: RaftCore
    var membership: Membership
    var autopilot: Autopilot
    var lineage: Lineage
    var history: HistoryGuard
    /// The members that it was told of when it joined.
    var told: [MemberID] = []
    var heardAt: [MemberID: UInt64] = [:]
    var ticks = 0

    init(core: RaftCore, _ data: MemberFiles, autopilot: Autopilot, electionTicks: Int) {
      self.core = core
      (lineage, membership) = data.stored
      history = HistoryGuard(
        committed: lineage.following(data.entries, through: data.hardState.commit),
        electionTicks: electionTicks)
      self.autopilot = autopilot
    }
  }

  /// A change takes effect at the next start.
  var flags: AutopilotSettings
  var purpose = Purpose.voter
  /// Stays true, because a request can arrive after the flag has been taken away.
  var hasAskedToLeave = false
  var ticket: Ticket?
  var data: MemberFiles?
  /// What rejoins have set aside. Files without a description are never deleted.
  var kept: [(files: MemberFiles, description: DataCopy?)] = []
  /// A copy of its disk, which an operator may put back.
  var diskImage: MemberFiles?
  var isDiskFull = false
  var hasForceFlag = false
  /// The last ID that it has offered to give up.
  var offeredID: MemberID?
  /// The true logs of the members whose histories it has just fetched.
  var witnessedLogs: [[Entry]] = []

  /// At most one of the two is set.
  var applicant: AutomaticStart?
  var member: Member?
  /// Counts the processes, so that none gets the events of an earlier one.
  var run = 0
  var pausedUntil: UInt64 = 0
  /// Machines on different sides of a partition do not reach each other.
  var side = 0

  init(_ flags: AutopilotSettings) { self.flags = flags }

  var name: String { flags.address.name }
  var url: String { flags.address.peerURLs[0] }
  var isRunning: Bool { applicant != nil || member != nil }
  var staysVoter: Bool { purpose == .voter && !flags.isLeaving }

  /// The data, unless it is damaged or the member has offered to give it up.
  var usableData: MemberFiles? {
    data.flatMap { $0.id != offeredID && $0.wal == .intact && !$0.isStoreDamaged ? $0 : nil }
  }

  func stop() {
    (applicant, member, pausedUntil) = (nil, nil, 0)
    run += 1
  }
}
