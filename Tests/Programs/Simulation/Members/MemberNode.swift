import ApusActors
import ApusBase
import ApusClientAPI
import ApusHTTP
import Glibc
import RaftActor
import StoreActor
import Synchronization

/// What a member's actors tell the world outside.
enum MemberOutput: Sendable {
  case send([Message])
  case committed([Entry])
  case soft(RaftCore.SoftState)
  /// A client's write goes into the log under this id.
  case proposed(UInt64, Bytes)
  case changeProposed(Bytes)
  case persisted(UInt64)
  case logFailed(String)
  /// The store has found no room.
  case commitRefused
  case compacted
  /// A client hears from the member's server.
  case received(SimulatedCall, Bytes)
  case ended(SimulatedCall, GRPCStatus)
  case ask(PeerQuestion)
  case answerPeer(UInt64, StoreReply.Outcome)
  case snapshotMade(MemberID, Snapshot, any SnapshotBody)
  case compactionPause(Duration)
  case announceLater
  case membership(Membership)
}

/// Collects outputs in order; the simulation takes them after each turn of an executor.
final class MemberOutbox: Sendable {
  private let outputs = Mutex<[MemberOutput]>([])

  func add(_ output: MemberOutput) { outputs.withLock { $0.append(output) } }

  func take() -> [MemberOutput] {
    outputs.withLock { outputs in
      defer { outputs = [] }
      return outputs
    }
  }
}

/// The clock that a member's store reads.
final class MemberClock: Sendable {
  private let time = Atomic<UInt64>(0)

  func set(_ now: UInt64) { time.store(now, ordering: .relaxed) }
  var now: Instant { Instant(nanoseconds: time.load(ordering: .relaxed)) }
}

/// The actors of a running member, wired as a member process wires them.
struct MemberActors {
  let loop: ReplayExecutor
  let logThread: ReplayExecutor
  let storeThread: ReplayExecutor
  let backendThread: ReplayExecutor
  let readerThreads: [ReplayExecutor]
  let raft: RaftNode
  let log: LogWriter
  let store: KVStore
  let backend: BackendWriter
  let server: ClientServer
  let compactor: Compactor
  let quota: QuotaMonitor

  var executors: [ReplayExecutor] { [loop, logThread, storeThread, backendThread] + readerThreads }
}

/// One member: its disks, which outlive it, and its actors while it runs.
final class MemberNode {
  let slot: Int
  let id: MemberID
  let files: SimulatedFileSystem
  let logDirectory: String
  let clock = MemberClock()
  let outbox = MemberOutbox()
  /// The folder of the present incarnation's store.
  var folder: String
  var actors: MemberActors?
  var bugs: PlantedBugs?
  var incarnation = 0
  var pausedUntil: UInt64 = 0
  /// When the events that its pauses have put off are due, even if those pauses were ended early.
  var deferredUntil: UInt64 = 0
  /// Until then the thread of its WAL hangs, and nothing reaches that disk.
  var logStalledUntil: UInt64 = 0
  /// Until when its link to each other member is sending.
  var linkBusyUntil: [MemberID: UInt64] = [:]
  var lastArrival: [MemberID: UInt64] = [:]
  var isRemoved = false
  /// Executors with a turn to come, by their position.
  var isScheduled = [Bool](repeating: false, count: 6)
  var soft = RaftCore.SoftState(role: .follower, leader: 0, term: 0)
  var membership = Membership()
  /// Writes that its server has not proposed yet.
  var unproposed: [SimulatedCall] = []
  var uploads: [Upload] = []
  /// A power cut is under way inside a write.
  var losesPower = false
  /// The same inside the next commit of its store.
  var losesPowerInCommit = false

  /// Whether it is a learner that is never promoted.
  var isReadReplica = false
  /// Whether it runs with `--serving-learner`, as two of three other members do too.
  var servesAsLearner: Bool { isReadReplica || slot % 3 != 2 }
  var isServingLearner: Bool { servesAsLearner && membership.isLearner(id) }

  // The oracle's.
  var ticksWithoutMessage = 0
  var promisedTerm: Term = 0
  var acknowledged: (index: LogIndex, term: Term) = (0, 0)
  var lastApplied: LogIndex = 0

  init(slot: Int, id: MemberID, root: String, seed: UInt64) {
    self.slot = slot
    self.id = id
    folder = "\(root)/\(id)-0"
    logDirectory = "\(root)/\(id)-wal"
    files = SimulatedFileSystem(seed: seed)
  }

  /// Does something on the server's executor, in a turn to come.
  func onServer(_ body: @escaping @Sendable (isolated ClientServer) -> Void) {
    guard let actors else { return }
    let server = actors.server
    actors.loop.execute { server.assumeIsolated { body($0) } }
  }

  /// The process is gone; what it wrote to its files stays.
  func stop() {
    actors?.executors.forEach { $0.kill() }
    actors = nil
    _ = outbox.take()
    isScheduled = [Bool](repeating: false, count: 6)
    unproposed = []
    uploads = []
    logStalledUntil = 0
    soft = RaftCore.SoftState(role: .follower, leader: 0, term: 0)
  }

  static func receivedPath(_ index: LogIndex, in folder: String) -> String {
    "\(folder)/received-\(index.hex).db"
  }
}
