import ApusActors
import ApusBase
import ApusConfiguration
import ApusObservability
import RaftActor

/// Follower 1 without its data and its network. All tasks run within `settle`, on the test's thread.
class SteppedMember: ActorExecutor, @unchecked Sendable {
  let owner = WALMetadata(nodeID: 1, clusterID: 9)
  let metrics = MemberMetrics(rpcs: []).damage
  let raft = RaftCore(
    configuration: .init(id: 1, electionTicks: 10, preVote: true),
    hardState: HardState(term: 2, commit: 0),
    snapshot: SnapshotMetadata(), entries: [], applied: 0, confState: ConfState(),
    generator: SeededGenerator(seed: 1)
  ).status
  var configuration: MemberConfiguration
  private var jobs: [() -> Void] = []
  private var sleepers: [UnsafeContinuation<Void, Never>] = []

  init() throws {
    let outcome = MemberConfiguration.parse(arguments: [], environment: [:], readFile: { _ in "" })
    guard case .start(let defaults, _) = outcome else { throw CancellationError() }
    configuration = defaults
    configuration.advertisePeerURLs = [try EtcdURL("http://m1:2380")]
  }

  func passTime() {
    while let task = sleepers.popLast() { task.resume() }
    settle()
  }

  func settle() { while !jobs.isEmpty { jobs.removeFirst()() } }

  func execute(_ body: @escaping @Sendable () -> Void) { jobs.append(body) }
  func schedule(_ drain: any InboxDrain) { execute { drain.drain() } }
  func checkIsolated() {}
  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    execute { job.runSynchronously(on: self.asUnownedSerialExecutor()) }
  }

  var executor: any ActorExecutor { self }
  let now = Instant.zero
  let log = EtcdLogger.silent()
  func random() -> UInt64 { 1 }
  func sleep(for duration: Duration) async { await withUnsafeContinuation { sleepers.append($0) } }
}
