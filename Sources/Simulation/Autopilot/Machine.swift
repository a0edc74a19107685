import ApusAutopilot
import ApusBase
import RaftActor
import StoreActor

/// A host of the `autopilot` layer: its flags, its disk and its process.
final class Machine {
  /// What the operator has decided for it, beyond its flags.
  enum Purpose { case voter, learner, removed }

  /// A member's files. The WAL is written synchronously and never trimmed; the store lags.
  struct Data {
    let id: MemberID
    let cluster: ClusterID
    var hardState = HardState()
    var entries: [Entry] = []
    var stored: (index: LogIndex, membership: Membership) = (0, Membership())
  }

  /// The process of a member.
  final class Member {
    var core: RaftCore
    var membership: Membership
    var autopilot: Autopilot
    /// The members that it was told of when it joined.
    var told: [MemberID] = []
    var heardAt: [MemberID: UInt64] = [:]
    var ticks = 0

    init(core: RaftCore, membership: Membership, autopilot: Autopilot) {
      self.core = core
      self.membership = membership
      self.autopilot = autopilot
    }
  }

  /// A change takes effect at the next start.
  var flags: AutopilotSettings
  var purpose = Purpose.voter
  /// Stays true, because a request can arrive after the flag has been taken away.
  var hasAskedToLeave = false
  var ticket: Ticket?
  var data: Data?

  /// At most one of the two is set.
  var applicant: Applicant?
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

  /// The data, unless the member has given it up.
  var usableData: Data? { ticket?.replacesData == true ? nil : data }

  func stop() {
    (applicant, member, pausedUntil) = (nil, nil, 0)
    run += 1
  }
}
