import ApusActors
import ApusBase
import ApusScheduling
import ApusTestSupport
import EtcdAPI
import Foundation
import RaftActor
import SwiftProtobuf
import Synchronization

@testable import ApusStorage
@testable import StoreActor

/// The store's actor and its writer on executors that a test steps through.
final class StoreHarness {
  static let member: MemberID = 0xabcd_0000_0000_1234

  /// What the store has told others.
  struct Record {
    var replies: [StoreReply] = []
    var parts: [Bytes] { pieces.flatMap(\.pieces) }
    var pieces: [AnswerPieces] = []
    var deliveries: [WatchDelivery] = []
    var compactionPauses = 0
    var statusChanges = 0
    /// Calls that may take as long as they want.
    var deferred: [UInt64] = []
    var proposals: [(Term, InternalRequestEnvelope.Kind, Bytes)] = []
    var measures: [StoreMeasure] = []
    /// Pauses of the writer, with what goes on after them.
    var rests: [(pause: Duration, input: BackendInput)] = []
  }

  let executor = StepExecutor()
  let backendExecutor = StepExecutor()
  let readerExecutor = StepExecutor()
  let backend: Backend
  let store: KVStore
  private let writer: BackendWriter
  private let told = SharedRecord()
  private let scratch: ScratchDirectory
  /// Small enough for many stores at once.
  static let options = BackendOptions(mapBytes: 1 << 32)
  private var index: LogIndex
  private var requests: UInt64 = 0

  var record: Record { told.value.withLock { $0 } }

  /// What the store takes for the time: nanoseconds.
  var now: UInt64 {
    get { told.clock.withLock { $0 } }
    set { told.clock.withLock { $0 = newValue } }
  }

  /// - Parameter crashed: whose file to go on with, as its last commit has left it.
  init(
    after crashed: StoreHarness? = nil, leaseCheckpointInterval: Duration? = nil,
    electionTimeout: Duration = .seconds(1),
    compactionBatch: Int = 1000, quotaBytes: Int64? = nil, commitTicks: Int = 1,
    compactionPause: Duration? = .milliseconds(10), memory: MemoryBudget = MemoryBudget(),
    isCold: Bool = false
  ) throws {
    scratch = try ScratchDirectory()
    if let crashed {
      try FileManager.default.createDirectory(
        atPath: scratch.file("store"), withIntermediateDirectories: true)
      try FileManager.default.copyItem(
        atPath: crashed.scratch.file("store/store.lmdb"),
        toPath: scratch.file("store/store.lmdb"))
    }
    backend =
      try crashed == nil
      ? Backend.create(directory: scratch.file("store"), options: Self.options)
      : Backend.open(directory: scratch.file("store"), options: Self.options)
    let told = told
    let machine = try StoreLoader.load(
      backend: backend, settings: .init(member: Self.member, cluster: 7, maxLearners: 1),
      lessor: Lessor(
        ttlMin: 1, retryPeriod: .seconds(7), checkpointInterval: leaseCheckpointInterval),
      failed: { fatalError("\($0)") })
    writer = BackendWriter(
      backend: backend, executor: backendExecutor,
      host: WriterHost(told: told))
    var settings = KVStore.Settings(
      quotaBytes: quotaBytes, electionTimeout: electionTimeout,
      progressTicks: 1000, slowApply: .seconds(Int64.max),
      compactionBatch: compactionBatch)
    settings.commitTicks = commitTicks
    settings.compactionPause = compactionPause
    settings.memory = memory
    settings.readers.executors = isCold ? [readerExecutor] : []
    settings.readers.previousValueExecutor = readerExecutor
    settings.readers.awaitsReadAhead = isCold
    settings.readers.pageFaults = { 0 }
    settings.spacePolicy = .auto
    store = KVStore(
      machine: machine, backend: backend, backendInbox: writer.inbox, settings: settings,
      executor: executor, tokens: SharedTokens(ttl: .seconds(300)),
      host: RecordingHost(told, Budget(within: memory.responses)),
      clock: { .at(told.lookAtClock()) })
    index = store.status.applied
    told.reports.withLock { $0 = store.inbox }
    writer.start()
    store.start()
    settle()
  }

  // MARK: - Stepping

  /// Runs the store's next piece of work; false if there is none.
  @discardableResult
  func step() -> Bool { executor.step() }

  /// Runs everything that can run without time passing.
  func settle() {
    repeat { settleWithoutReaders() } while readerExecutor.step()
  }

  func settleWithoutReaders() {
    while executor.step() || backendExecutor.step() {}
  }

  func settle(whileEachLookAtTheClockTakes nanoseconds: UInt64) {
    told.clockStep.withLock { $0 = nanoseconds }
    settle()
    told.clockStep.withLock { $0 = 0 }
  }

  /// Ends the pauses of compaction that were asked for.
  func endPauses() {
    let count = told.value.withLock { exchange(&$0.compactionPauses, with: 0) }
    for _ in 0..<count { store.inbox.send(.compactionPauseEnded) }
  }

  /// Lets the writer go on after its rests.
  func endRests() -> [(pause: Duration, input: BackendInput)] {
    let rests = told.value.withLock { record in
      defer { record.rests = [] }
      return record.rests
    }
    for rest in rests { writer.inbox.send(rest.input) }
    return rests
  }

  func forget() { told.value.withLock { $0 = Record() } }

  // MARK: - Requests

  func nextID() -> UInt64 {
    requests += 1
    return Self.member << 48 | requests
  }

  /// An entry of the log that is next in turn; returns the id that its caller waits under.
  @discardableResult
  func apply(
    _ kind: InternalRequestEnvelope.Kind, _ message: some SwiftProtobuf.Message, term: Term = 2,
    by caller: AuthCaller = .anonymous
  ) throws -> UInt64 {
    let id = nextID()
    apply(
      InternalRequestEnvelope.wrap(
        kind, payload: try message.serializedBytes(), requestID: id, username: caller.name.bytes,
        authRevision: caller.revision),
      term: term)
    return id
  }

  func apply(_ data: Bytes, term: Term = 2) { apply(together: [data], term: term) }

  func apply(together batch: [Bytes], term: Term = 2) {
    let entries = zip((index + 1)..., batch).map { Entry(term: term, index: $0, data: $1) }
    index += LogIndex(batch.count)
    store.inbox.send(.apply(entries, synced: index))
  }

  @discardableResult
  func put(_ key: String, _ value: String = "v", lease: Int64 = 0) throws -> UInt64 {
    try apply(.put, Etcdserverpb_PutRequest.with(key, value, lease: lease))
  }

  /// Many keys in few entries: `prefix` and five digits.
  func fill(_ prefix: String, _ count: Int, value: String = "v") throws {
    for first in stride(from: 0, to: count, by: 100) {
      let keys = (first..<min(count, first + 100)).map { "\(prefix)\(10000 + $0)" }
      try apply(.txn, Etcdserverpb_TxnRequest.when(then: keys.map { .put($0, value) }))
    }
    settle()
    forget()
  }

  func becomeLeader(term: Term = 2) {
    store.inbox.send(.role(.init(role: .leader, leader: Self.member, term: term)))
    apply([], term: term)
    settle()
  }

  /// Half a second passes for what is looked at that often.
  func halfASecond() {
    now += 500_000_000
    for _ in 0..<5 { store.inbox.send(.tick) }
    settle()
  }

  /// Puts into the log what the store has proposed, in order.
  @discardableResult
  func applyProposals() -> Int {
    let proposals = told.value.withLock { record in
      defer { record.proposals = [] }
      return record.proposals
    }
    for (term, kind, payload) in proposals {
      apply(InternalRequestEnvelope.wrap(kind, payload: payload, requestID: nextID()), term: term)
    }
    settle()
    return proposals.count
  }

  func read(_ kind: StoreRead.Kind, atLeast index: LogIndex = 0, by caller: AuthCaller? = nil)
    -> UInt64
  {
    let id = nextID()
    store.inbox.send(.read([StoreRead(id: id, kind: kind, caller: caller)], atLeast: index))
    return id
  }

  func reply(to id: UInt64) -> StoreReply? { record.replies.first { $0.id == id } }

  func message<Message: SwiftProtobuf.Message>(_ type: Message.Type, _ id: UInt64) throws
    -> Message?
  {
    guard let reply = reply(to: id), case .message(let first) = reply.outcome else { return nil }
    return try Message(serializedBytes: first + reply.rest.flatMap(\.self))
  }

  func failure(_ id: UInt64) -> EtcdError? {
    if case .failure(let error) = reply(to: id)?.outcome { error } else { nil }
  }
}

private final class SharedRecord: Sendable {
  let value = Mutex(StoreHarness.Record())
  let clock = Mutex<UInt64>(1_000_000_000_000)
  let clockStep = Mutex<UInt64>(0)
  let reports = Mutex<Inbox<StoreInput>?>(nil)

  func lookAtClock() -> UInt64 {
    clock.withLock { now in
      now += clockStep.withLock { $0 }
      return now
    }
  }
}

/// Hands reports of the writer to the store, and puts down when it rests.
private struct WriterHost: BackendHost {
  let told: SharedRecord

  func report(_ report: BackendReport) { told.reports.withLock { $0 }?.send(.backend(report)) }
  func send(_ input: BackendInput, after pause: Duration) {
    told.value.withLock { $0.rests.append((pause, input)) }
  }
}

/// Puts down what the store tells its member.
private final class RecordingHost: StoreHost {
  private let told: SharedRecord

  private let account: Budget

  init(_ told: SharedRecord, _ account: Budget) { (self.told, self.account) = (told, account) }

  func reply(_ replies: StoreReplies) { told.value.withLock { $0.replies += replies } }
  func send(_ answer: AnswerPieces) {
    var taken = answer
    taken.permit = nil
    told.value.withLock { $0.pieces.append(taken) }
  }
  func deferred(_ id: UInt64) {
    told.value.withLock { $0.deferred.append(id) }
    told.reports.withLock { $0 }?.send(.claimRead(id: id, account: account))
  }
  func proposeAsLeader(
    _ term: Term, _ caller: AuthCaller, _ requests: [(InternalRequestEnvelope.Kind, Bytes)]
  ) {
    told.value.withLock { $0.proposals += requests.map { (term, $0.0, $0.1) } }
  }
  func pauseCompaction(for time: Duration) { told.value.withLock { $0.compactionPauses += 1 } }
  func measured(_ measure: StoreMeasure) { told.value.withLock { $0.measures.append(measure) } }
  func failed(_ reason: String) -> Never { fatalError(reason) }

  func deliver(_ deliveries: [WatchDelivery]) {
    told.value.withLock { $0.deliveries += deliveries }
  }
  func applied(_ index: LogIndex) {}
  func applied(_ entries: [Entry], revision: Int64, began: Instant) {}
  func configurationApplied(_ change: ConfChange, _ index: LogIndex) {}
  func stored(_ index: LogIndex) {}
  func snapshotMade(_ member: MemberID, _ made: (snapshot: Snapshot, body: any SnapshotBody)?) {}
  func snapshotInstalled(_ index: LogIndex) {}
  func exported(_ id: UInt64, _ result: Result<SnapshotSource, BackendError>) {}
  func raiseNoSpace(_ alarmIsRaised: Bool) {}
  func diskFull(_ alarmIsRaised: Bool, _ reason: String) {}
  func membershipChanged(_ membership: Membership) {}
  func statusChanged() { told.value.withLock { $0.statusChanges += 1 } }
  func compactionFinished(_ compaction: FinishedCompaction) {}
  func applyTook(
    _ kind: InternalRequestEnvelope.Kind, _ succeeded: Bool, _ took: Duration
  ) {}
  func rangeTook(_ succeeded: Bool, _ took: Duration) {}
}
