public import ApusActors
public import ApusBase
public import ApusStorage
import EtcdAPI
import RaftActor
import SwiftProtobuf

/// The actor that holds the replicated state: it applies the log, answers reads and feeds watchers.
///
/// It lives on the STORE thread. Applying never writes to disk: values go to a buffer that the
/// BACKEND thread commits, and the WAL covers what is not committed yet. Applying may read LMDB and
/// so wait for a page, for example in a put with a lease or `prev_kv`.
///
/// The actor only dispatches its inputs. Each collaborator keeps its own state private, shares
/// ``StoreState`` with the others, and knows only collaborators that are created before it.
public actor KVStore {
  /// The ID of the snapshot that the backup asks for. No call has it.
  public static let backupExport: UInt64 = 0

  private nonisolated let executor: any ActorExecutor
  public nonisolated var unownedExecutor: UnownedSerialExecutor {
    executor.asUnownedSerialExecutor()
  }

  public nonisolated let inbox: Inbox<StoreInput>
  public nonisolated let settings: Settings
  public nonisolated let leases: SharedLeases
  public nonisolated let digests: TableDigests
  private nonisolated let sharedStatus: SharedStoreStatus
  /// The state as of the last batch. Any thread.
  public nonisolated var status: StoreStatus { sharedStatus.value }

  private let store: StoreState
  private let committer: Committer
  private let readers: ReaderPool
  private let damage: DamageWatch
  private let watches: WatchFeed
  private let leaseKeeper: LeaseKeeper
  private let space: SpaceKeeper
  private let longReads: LongReads
  private let reads: ReadQueue
  private let compaction: CompactionJob
  private let output: StoreOutput
  private let applier: Applier
  private let exporter: SnapshotExporter
  private let installer: SnapshotInstaller
  private let scheduler: JobScheduler

  public init(
    machine: sending StateMachine<DiskRecords>, backend: Backend,
    inbox: Inbox<StoreInput> = makeInbox(), backendInbox: Inbox<BackendInput>, settings: Settings,
    executor: any ActorExecutor, tokens: SharedTokens, host: any StoreHost,
    clock: @escaping @Sendable () -> Instant = { Instant.now }
  ) {
    self.inbox = inbox
    self.settings = settings
    self.executor = executor
    leases = SharedLeases(clock: clock)
    store = StoreState(
      machine: machine, backend: backend, backendInbox: backendInbox, settings: settings,
      host: host, clock: clock)
    digests = store.digests
    let hashes = CompactionHashes(store)
    committer = Committer(store)
    readers = ReaderPool(store, inbox: inbox)
    damage = DamageWatch(store)
    watches = WatchFeed(
      store, readers, inbox: inbox, executor: settings.readers.previousValueExecutor ?? executor)
    leaseKeeper = LeaseKeeper(store, leases)
    space = SpaceKeeper(store, committer)
    longReads = LongReads(store, readers, hashes)
    reads = ReadQueue(store, readers, longReads, leaseKeeper)
    exporter = SnapshotExporter(store, committer)
    output = StoreOutput(store, watches, hashes, space, damage, committer)
    compaction = CompactionJob(
      store, committer, readers, hashes, longReads, watches, space, exporter, output)
    applier = Applier(store, tokens, watches, leaseKeeper, space, longReads, compaction, output)
    installer = SnapshotInstaller(
      store, committer, damage, watches, leaseKeeper, longReads, compaction, output)
    scheduler = JobScheduler([reads, compaction, longReads, watches], inbox: inbox)
    sharedStatus = output.status
  }

  /// Other actors need the inbox before the store exists.
  public static func makeInbox() -> Inbox<StoreInput> { Inbox(name: "store") }

  public nonisolated func start() {
    inbox.connect(to: self, on: executor) { $0.receive(&$1) }
    inbox.send(.work)
  }

  private func receive(_ batch: inout ContiguousArray<StoreInput>) {
    let appliedBefore = store.machine.applied
    for input in batch {
      handle(input)
      readers.dispatch()
    }
    reads.finishBatch()
    readers.dispatch()
    output.finishBatch(hasApplied: store.machine.applied != appliedBefore)
    committer.finishBatch()
    compaction.finishBatch()
    readers.dispatch()
    scheduler.finishBatch()
  }

  private func handle(_ input: StoreInput) {
    switch input {
    case .apply(let entries, let synced):
      store.gate.advance(to: synced)
      if !entries.isEmpty { applier.apply(entries) }
    case .read(let batch, let atLeast): reads.add(batch, atLeast: atLeast)
    case .continueRead(let id): longReads.resume(id)
    case .claimRead(let id, let account): longReads.claim(id, for: account)
    case .endRead(let id): reads.cancel(id)
    case .watch(let commands): for command in commands { watches.handle(command) }
    case .tick: tick()
    case .role(let role):
      store.role = role
      leaseKeeper.roleChanged()
    case .prepareHandover(let done):
      leaseKeeper.prepareHandover()
      done()
    case .backend(let report):
      readers.renewIdleViews()
      handle(report)
    case .fetched(let report):
      readers.finished(report)
      // Those that have waited get the reader before any new read does.
      longReads.step()
      reads.step()
    case .filesReadAhead: readers.filesReadAhead()
    case .checkPreviousValue(let event): watches.checkPreviousValue(of: event)
    case .makeSnapshot(let member): exporter.makeSnapshot(for: member)
    case .exportSnapshot(let id): exporter.export(id: id, isPortable: true)
    case .exportForEtcd(let receiver): exporter.exportForEtcd(to: receiver)
    case .exportForBackup: exporter.export(id: Self.backupExport, isPortable: false)
    case .install(let snapshot, let path): installer.install(snapshot, path: path)
    case .defragment(let id): compaction.defragment(id)
    case .hash(let id):
      committer.seal()
      store.gate.send(.hash(id: id))
    case .work:
      readers.checkPageFaults()
      scheduler.run()
    case .compactionPauseEnded: compaction.endPause()
    case .flush:
      scheduler.stop()
      space.stop()
      committer.seal()
    }
  }

  private func tick() {
    store.ticks += 1
    output.tick()
    let now = store.clock()
    settings.load.change { $0.advance(to: now) }
    damage.check()
    readers.checkPageFaults()
    readers.renewIdleViews()
    committer.tick()
    watches.tick(diskShortage: space.diskShortage)
    leaseKeeper.tick()
    space.tick(isCompacting: compaction.isUnderWay)
    if !compaction.isUnderWay, space.beginGivingBack() {
      compaction.defragment(SpaceKeeper.ownDefragment)
    }
  }

  private func handle(_ report: BackendReport) {
    switch report {
    case .committed(let id, let index, let took):
      guard committer.committed(through: id) else { return }
      compaction.committed(through: id)
      space.committed(through: id)
      store.host.measured(.commit(took: took))
      store.host.stored(index)
    case .failed(let error): committer.failed(error)
    case .defragmentationBegan: store.host.measured(.defragmentationBegan)
    case .defragmented(let id, let error): space.defragmented(id, error)
    case .defragmentationEnded(let took, let error):
      store.host.measured(.defragmentationEnded(took: took, error))
    case .hashed(let id, let result, let took):
      store.host.measured(.hashed(took: took))
      answer(id, withHash: result)
    case .pinned(let id, let result): exporter.pinned(id, result)
    case .installed(let result): installer.installed(result)
    }
  }

  private func answer(_ id: UInt64, withHash result: Result<UInt32, BackendError>) {
    do {
      var response = Etcdserverpb_HashResponse()
      response.header = store.machine.header()
      response.hash = try result.get()
      store.answer(id, try response.serializedBytes())
    } catch {
      store.fail(id, EtcdError(.unknown, "\(error)"))
    }
  }
}
