import ApusBackup
import ApusBase
import RaftActor

/// The settings of a cluster's continuous backup, and the faults of its target.
public struct BackupOptions: Sendable {
  var bufferBytes: Int
  var segmentsPerFolder: Int
  var snapshotInterval: Duration
  var retention: Duration?
  var electionTimeoutsPerSurvey: Int
  /// Microseconds that a call on the target may take.
  var latency: Int
  /// The chance in 1,000 that a call fails.
  var failure: Int
  /// Times in 1,000 seconds that the target goes away, for one member or for all.
  var outage: Int
  /// The chance in 1,000 that a member other than the first has no archiver, like etcd.
  var etcdShare: Int
  /// Another cluster with the same IDs has used the target before, and continues to do so.
  var hasPredecessor: Bool
  /// The chance in 1,000 that a member starts with a clock that is wrong by hours.
  var wrongClock: Int
  /// The chance in 1,000 that a member starts with another key or a shorter retention.
  var wrongSettings: Int
  /// The chance in 1,000 that a member is restarted when an outage ends.
  var restartInOutage: Int
  /// Times in 1,000 seconds that the target loses one file, or all.
  var loss: Int
  var interval: Duration
  var isBucket: Bool

  init(_ generator: inout SeededGenerator) {
    func draw(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &generator) }
    bufferBytes = draw(0...1) == 0 ? draw(2_000...40_000) : 1 << 20
    segmentsPerFolder = draw(2...20)
    snapshotInterval = .milliseconds(draw(1_000...10_000))
    retention = draw(0...2) == 0 ? nil : .milliseconds(draw(1_000...10_000))
    electionTimeoutsPerSurvey = draw(1...5)
    latency = draw(0...2) == 0 ? draw(500_000...4_000_000) : draw(1_000...100_000)
    failure = draw(0...1) * draw(10...300)
    outage = draw(0...1) * draw(50...400)
    etcdShare = draw(0...2) == 0 ? 500 : 0
    hasPredecessor = draw(0...2) == 0
    wrongClock = draw(0...2) == 0 ? 250 : 0
    wrongSettings = draw(0...2) == 0 ? 300 : 0
    restartInOutage = draw(0...2) * 500
    loss = draw(0...2) == 0 ? draw(50...400) : 0
    interval = .seconds(draw(0...2) == 0 ? draw(2...8) : 1)
    isBucket = draw(0...3) != 0
  }

  mutating func removeFaults() {
    (latency, failure, outage) = (10_000, 0, 0)
    (wrongClock, wrongSettings, loss) = (0, 0, 0)
  }
}

/// What a ``World`` knows of its backup.
struct SimulatedBackup {
  /// A member's archiver, and what its actor keeps. It ends with the process.
  struct Member {
    var archiver: Archiver
    let settings: HistorySettings
    let hasWrongSettings: Bool
    let clockError: ArchiveTime
    /// The entries of the batch that the store is applying.
    var batch: [Entry] = []
    var pinned: StoreImage?
    /// The entry that a linearizable read waits for, and when the read times out.
    var read: (index: LogIndex, deadline: UInt64)?
    var probes: [(index: LogIndex, began: Instant)] = []
  }

  var target = MemoryTarget()
  /// The wall clock at the start of the run.
  var epoch: ArchiveTime = 100_000_000
  /// The histories that this cluster has begun.
  var own: Set<HistoryID> = []
  var predecessor: World?
  var isPredecessor = false
  /// Whether a member has had a wrong clock, which may shorten the retention window.
  var hadWrongClock = false
  /// Whether the target has lost a file.
  var hadLoss = false
  /// What each member has stored for its next start.
  var remembered: [MemberID: [ArchivedPoint]] = [:]
  /// Whether the operator has made the members replace the target's settings.
  var isReconfigured = false
  /// Whether a member runs an archiver, by slot.
  var isApus: [Int: Bool] = [0: true]
  /// Until when the target is away, by slot.
  var awayUntil: [Int: UInt64] = [:]
  /// When each entry was first applied, from index 1 on.
  var appliedAt: [ArchiveTime] = []
}
