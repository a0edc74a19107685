import ApusActors
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusCompatibility
import ApusConfiguration
import ApusObservability
import ApusScheduling
import ApusStorage
import ApusUsage
import EtcdAPI
import RaftActor
import StoreActor

/// The store, its file, the compactor and the quota monitor.
extension MemberWiring {
  func makeBackendWriter() -> BackendWriter {
    let inbox = BackendWriter.makeInbox()
    return BackendWriter(
      backend: storage.backend, inbox: inbox, executor: backendThread,
      host: MemberBackendHost(writer: inbox, store: storeInbox, loop: loop))
  }

  func makeStore(_ backendWriter: BackendWriter, _ host: MemberStoreHost) throws -> KVStore {
    let tick = configuration.heartbeatInterval.nanoseconds
    let progress = configuration.watchProgressNotifyInterval.nanoseconds
    var settings = KVStore.Settings(
      quotaBytes: quotaBytes, electionTimeout: configuration.electionTimeout,
      progressTicks: Int(max(1, progress / max(1, tick))),
      slowApply: configuration.warningApplyDuration,
      compactionBatch: configuration.compactionBatchLimit)
    settings.compactionPause = configuration.compactionSleepInterval
    settings.memory = MemoryBudget(
      bytes: configuration.memoryBudget ?? MemoryBudget.defaultBytes(memory: MemoryLimit.bytes),
      requestBytesMax: Int(configuration.maxRequestBytes) + (512 << 10))
    settings.readers = try startReaders()
    settings.spacePolicy = configuration.makesRoom ? .auto : .manual
    settings.commitTicks = Int(
      max(1, configuration.backendBatchInterval.nanoseconds / max(1, tick)))
    settings.commitEntries = configuration.backendBatchLimit
    let store = KVStore(
      machine: storage.machine.take(), backend: storage.backend, inbox: storeInbox,
      backendInbox: backendWriter.inbox, settings: settings, executor: storeThread,
      tokens: auth.tokens, host: host)
    if configuration.metricsHidePrefixes { metrics.quotas.hidePrefixes() }
    metrics.quotas.setSource { [quotas = settings.quotas, weak store] in
      guard let status = store?.status else { return [] }
      return quotas.rows(leases: status.leaseOwners, status.auth, now: .now).flatMap { row in
        QuotaResource.allCases.compactMap { resource -> QuotaMetrics.Reading? in
          guard let limit = row.limits?[resource] else { return nil }
          return (row.name, resource.rawValue, resource.use(in: row.figures), limit)
        }
      }
    }
    return store
  }

  /// Shutdown waits for none of these threads, because they change nothing.
  private func startReaders() throws -> ReaderSettings {
    var readers = ReaderSettings()
    readers.hasSpareCores = !clientLoops.isEmpty
    // Even with one CPU, a read that waits for the disk should not hold up all others.
    readers.executors = try (1...max(2, clientLoops.count)).map {
      try ThreadExecutor(name: "apus-reader-\($0)")
    }
    readers.previousValueExecutor = try ThreadExecutor(name: "apus-previous")
    readers.awaitsReadAhead = true
    try ThreadExecutor(name: "apus-read-ahead").execute { [backend = storage.backend, storeInbox] in
      backend.readValuesAhead(bytesMax: MemoryLimit.bytes / 2)
      storeInbox.send(.filesReadAhead)
    }
    return readers
  }

  var quotaBytes: Int64? {
    configuration.quotaBackendBytes < 0
      ? nil : min(configuration.quotaBackendBytes, Int64(MemberConfiguration.amountMax))
  }

  func makeStreamer() -> SnapshotStreamer {
    SnapshotStreamer(
      version: Release.ownVersion.description, executor: exportThread,
      host: MemberStreamerHost(servers: servers))
  }

  func makeCompactor() -> Compactor {
    let inbox = Compactor.makeInbox()
    let (policy, mode): (CompactionSchedule.Policy, String) =
      switch configuration.autoCompaction {
      case .off: (.off, "")
      case .periodic(let time): (.periodic(retention: time), "periodic")
      case .revision(let kept): (.revisions(kept), "revision")
      }
    return Compactor(
      schedule: CompactionSchedule(policy: policy, now: .now),
      inbox: inbox, executor: storeThread,
      host: MemberCompactorHost(
        compactor: inbox, servers: servers, mode: mode, metrics: metrics,
        log: log.named("compactor")))
  }

  func makeQuotaMonitor() -> QuotaMonitor {
    QuotaMonitor(
      member: storage.member, quota: quotaBytes, inbox: quotaInbox, executor: storeThread,
      host: MemberQuotaHost(monitor: quotaInbox, servers: servers, log: log))
  }
}
