import ApusActors
import ApusBase
import ApusClientAPI
import ApusScheduling
import ApusStorage
import RaftActor
import StoreActor

// Making a member's actors, and joining them as `MemberWiring` joins those of a process.

extension MemberWorld {
  func makeActors(
    _ node: MemberNode, _ core: RaftCore, _ log: sending WriteAheadLog, _ backend: Backend,
    _ machine: sending StateMachine<DiskRecords>
  ) -> MemberActors {
    let (outbox, clock) = (node.outbox, node.clock)
    let loop = ReplayExecutor(name: "loop")
    let logThread = ReplayExecutor(name: "log")
    let storeThread = ReplayExecutor(name: "store")
    let backendThread = ReplayExecutor(name: "backend")
    let storeInbox = KVStore.makeInbox()
    let backendInbox = BackendWriter.makeInbox()
    node.bugs = plant.map(PlantedBugs.init)
    let toServer = ServerLink(inbox: Inbox(name: "server", limit: 1 << 20), bugs: node.bugs)

    let raft = RaftNode(
      core: core,
      policy: .init(
        entriesBetween: UInt64(options.entriesBetween),
        catchUpEntries: UInt64(options.catchUpEntries),
        // With the limit, slow members mostly get snapshots; without it, entries from the WAL.
        limitsCatchUp: options.catchUpEntries.isMultiple(of: 2),
        proposalTicksMax: Int(options.requestTimeout) / 1000 / options.tick),
      executor: loop)
    let logWriter = LogWriter(
      log: log, segmentsKept: options.hasLongValues ? 1 : 5, executor: logThread,
      host: SimulatedLogHost(raft.inbox, outbox, retainsLog: plant != .logDroppedDuringSnapshot),
      clock: { clock.now })
    let writer = BackendWriter(
      backend: backend, inbox: backendInbox, executor: backendThread,
      host: SimulatedBackendHost(writer: backendInbox, store: storeInbox, outbox: outbox))
    var settings = KVStore.Settings(
      quotaBytes: nil,
      electionTimeout: .nanoseconds(plant == .leasesNotExtended ? 0 : electionTimeout),
      progressTicks: 20, slowApply: .seconds(Int64.max), compactionBatch: 3)
    settings.compactionPause = options.flow.compactionPause
    settings.memory = MemoryBudget(bytes: options.flow.memoryBytes)
    // Simulated events are so small that only a tiny window ever fills.
    if options.flow.drill == nil, node.slot % 2 == 0 { settings.memory.watchWindowMax = 2_000 }
    let readerThreads = [ReplayExecutor(name: "reader 1"), ReplayExecutor(name: "reader 2")]
    settings.readers.executors = readerThreads
    settings.readers.hasSpareCores = chance(1, of: 2)
    // The files are cold always, never, or in turns. Ranges are too short here to use readers otherwise.
    settings.readers.awaitsReadAhead = chance(1, of: 3)
    let faultInterval = chance(1, of: 2) ? UInt64(draw(11...14)) * World.second : .max
    settings.readers.pageFaults = {
      Int(clock.now.nanoseconds / faultInterval) * Limits.coldPageFaults
    }
    let space = SimulatedSpaceHost(server: toServer)
    let compactor = Compactor(
      schedule: CompactionSchedule(
        policy: options.compactionShare == 0 ? .off : .periodic(retention: .seconds(1)),
        now: Instant(nanoseconds: now)),
      inbox: space.compactor, executor: storeThread, host: space, clock: { clock.now })
    let quota = QuotaMonitor(
      member: node.id, quota: nil, inbox: space.monitor, executor: storeThread, host: space)
    let store = KVStore(
      machine: machine, backend: backend, inbox: storeInbox, backendInbox: backendInbox,
      settings: settings,
      executor: storeThread, tokens: SharedTokens(ttl: .seconds(Int64.max)),
      host: SimulatedStoreHost(raft.inbox, toServer, space.monitor, outbox), clock: { clock.now })
    let serverHost = SimulatedServerHost(raft, store, clock, outbox)
    let server = ClientServer.simulated(
      node.id, toServer.inbox, serverHost, loop, options, incarnation: node.incarnation,
      servesAsLearner: node.servesAsLearner, plant: plant)

    serverHost.start(on: loop, toServer.bugs)
    server.start()
    logWriter.start()
    writer.start()
    store.start()
    compactor.start()
    quota.start()
    raft.start(
      SimulatedRaftHost(
        raft.inbox, logWriter, storeInbox, toServer, outbox, folder: node.folder))
    return MemberActors(
      loop: loop, logThread: logThread, storeThread: storeThread, backendThread: backendThread,
      readerThreads: readerThreads, raft: raft, log: logWriter, store: store, backend: writer,
      server: server, compactor: compactor, quota: quota)
  }
}
