import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusCompatibility
import ApusDataDirectory
import ApusIntegrity
import ApusObservability
import RaftActor
import StoreActor

/// A host of the `autopilot` layer: its flags, its disk and its process.
final class Machine {
  /// What the operator has decided for it, beyond its flags.
  enum Purpose { case voter, learner, removed }

  /// The Raft and the store of a running member.
  final class Member {
    var core: RaftCore
    var membership: Membership
    var lineage: Lineage
    let peers: JoiningPeers
    var heardAt: [MemberID: UInt64] = [:]
    /// The process of each peer that has last dialled it.
    var connections: [MemberID: Int] = [:]
    var ticks = 0
    /// The batches that wait for a sync, oldest first. One is under way unless this is empty.
    var unsynced: [(sequence: UInt64, mustSync: Bool, messages: [Message])] = []
    let syncTimer: SyncTimer
    /// The last two probes of each peer.
    var roundTrips: [MemberID: [Duration]] = [:]
    var unfitToLead: [MemberID] = []
    /// The request IDs of its publisher's proposals that it has not applied.
    var announcements: Set<UInt64> = []
    var isServing = false
    var stoodAt: UInt64 = 0

    init(core: RaftCore, _ data: MemberFiles, peers: JoiningPeers, syncTimer: SyncTimer) {
      self.syncTimer = syncTimer
      self.core = core
      self.peers = peers
      (lineage, membership) = data.stored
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
  var isSwitchedOff = false
  /// Whether its peer port accepts connections while no process runs, like a proxy.
  var hasProxy = false
  /// What it answers at `/version`.
  var release = Release.ownRules
  let metrics = MemberMetrics(rpcs: [])
  /// The last ID that it has offered to give up.
  var offeredID: MemberID?
  /// The true logs of the members whose histories it has just fetched.
  var witnessedLogs: [[Entry]] = []

  var process: SimulatedProcess?
  /// Set while the process waits for its admission.
  var start: StartPlanner?
  /// Both are set while it runs as a member.
  var member: Member?
  var actors:
    (peerGuard: PeerGuard, damage: DamageMonitor, autopilot: AutopilotRunner, publisher: Publisher)?
  /// Counts the processes, so that none gets the events of an earlier one.
  var run = 0
  var pausedUntil: UInt64 = 0
  /// Machines on different sides of a partition do not reach each other.
  var side = 0
  /// The nanoseconds that are added to each of its syncs, and to each message from or to it.
  var syncTime: UInt64 = 0
  var distance: UInt64 = 0

  init(_ flags: AutopilotSettings) { self.flags = flags }

  var name: String { flags.address.name }
  var url: String { flags.address.peerURLs[0] }
  var applicant: AutomaticStart? { start?.assumeIsolated { $0.application } }
  var isListening: Bool { start != nil || member != nil }
  var staysVoter: Bool { purpose == .voter && !flags.isLeaving }

  /// The data, unless it is damaged or the member has offered to give it up.
  var usableData: MemberFiles? {
    data.flatMap { $0.id != offeredID && $0.wal == .intact && !$0.isStoreDamaged ? $0 : nil }
  }

  func stop() {
    process.take()?.kill()
    (start, member, actors, pausedUntil, witnessedLogs) = (nil, nil, nil, 0, [])
    metrics.damage.isDamaged.set(false)
    metrics.damage.historiesDiffer.set(false)
    run += 1
  }
}
