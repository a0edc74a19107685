import ApusActors
import ApusBase
import ApusScheduling
import ApusStorage
import EtcdAPI

/// Feeds the ``WatchHub`` with changes and history, and hands each stream as many events as fit into
/// its window.
final class WatchFeed: StoreJob {
  private let store: StoreState
  private let readers: ReaderPool
  @exclusivity(unchecked) private var hub: WatchHub
  private let previous: PreviousValues
  private let load: LoadRecorder
  /// False after a pass found every lagging watcher blocked, until that may have changed.
  private var mayCatchUp = true
  private var isAtReader = false
  private var flows: [WatchHub.StreamID: WatchFlow] = [:]
  private var unsent: [WatchHub.StreamID: UnsentValues] = [:]
  private var lastTick: (at: Instant, gap: Duration)
  /// While a compaction waits for watchers: the previous compact revision, and the end of the wait.
  private(set) var reprieve: (keptRevision: Int64, until: Instant)? {
    didSet { previous.keptRevision = reprieve?.keptRevision }
  }

  /// - Parameter executor: for the ``PreviousValueReader``.
  init(
    _ store: StoreState, _ readers: ReaderPool, inbox: Inbox<StoreInput>,
    executor: any ActorExecutor
  ) {
    self.store = store
    self.readers = readers
    lastTick = (store.clock(), .zero)
    previous = PreviousValues(store, inbox: inbox, executor: executor)
    load = LoadRecorder(store.settings.load, seed: ~store.machine.settings.member)
    hub = WatchHub(
      currentRevision: store.machine.kv.currentRevision,
      compactRevision: store.machine.kv.compactRevision)
    hub.memory.events = store.settings.memory.events
  }

  var statistics: WatchStatistics { hub.statistics }

  func handle(_ command: WatchCommand) {
    switch command {
    case .open(let stream, let address): hub.openStream(id: stream, clientAddress: address)
    case .close(let stream):
      hub.closeStream(id: stream, removing: 2)
      unsent.removeAndShrink(stream)
      flows.removeAndShrink(stream)
    case .create(let stream, let request, let caller):
      // Removals keep pace with creations, however busy the store is.
      hub.removeClosed(atMost: 1)
      // etcd gives the reason in the form of a Go gRPC error.
      let refusal = store.refusal(of: request, caller).map {
        "rpc error: code = \($0.code.name) desc = \($0.message)"
      }
      hub.create(
        stream: stream, request: request, refusal: refusal,
        owner: caller.client.map { WatchOwner($0, store.machine.auth) })
    case .cancel(let stream, let watchID): hub.cancel(stream: stream, watchID: watchID)
    case .progress(let stream): hub.requestProgress(stream: stream)
    case .sent(let stream, let receipt):
      guard var flow = flows[stream] else { break }
      flow.sent = receipt
      unsent[stream]?.sent(through: receipt, now: store.clock())
      if unsent[stream]?.isEmpty == true { unsent.removeAndShrink(stream) }
      if flow.idleSince != nil { flow.idleSince = store.clock() }
      // Waiting for half of the window makes the next pass over the history worth its cost.
      if flow.idleSince == nil || flow.unsentBytes <= hub.memory.window / 2 {
        flow.idleSince = nil
        hub.streamReady(id: stream)
      }
      flows[stream] = flow
    }
    mayCatchUp = true
  }

  func tick(diskShortage: @autoclosure () -> DiskShortage) {
    let now = store.clock()
    (mayCatchUp, lastTick) = (true, (now, now - lastTick.at))
    if !isAtReader { hub.shrinkIfSparse() }
    if reprieve != nil { compacted(to: hub.compactRevision) }
    if !unsent.isEmpty { endOverdueStreams(diskShortage) }
    hub.cancelSuspended(now: now)
    let interval = store.settings.progressTicks
    if interval > 0, store.ticks % interval == 0 { hub.progressTick() }
  }

  /// Takes the changes of the current revision.
  func notify(_ changes: [Change]) {
    let revision = store.machine.kv.currentRevision
    guard !hub.pass(revision) else { return }
    var verdict = PreviousValues.Verdict()
    hub.notify(changes, revision: revision) { previous.value(before: $0, among: changes, &verdict) }
  }

  /// Cancels the watchers that need older revisions. Their clients would then list everything again,
  /// so those that keep reading get ``Limits/watcherGrace`` to pass the compaction.
  func compacted(to revision: Int64) {
    let now = store.clock()
    let wait = reprieve ?? (keptRevision: hub.compactRevision, until: now + Limits.watcherGrace)
    let isNeeded = hub.compacted(to: revision) { stream in
      now < min(wait.until, (flows[stream]?.idleSince ?? now) + WatchFlow.patience)
    }
    // Do not delay a physical compaction just to avoid copying values.
    let savesCopies = now + Limits.urgentWatcherGrace < wait.until && wouldCopy(at: revision, now)
    reprieve = isNeeded || savesCopies ? wait : nil
  }

  /// Values that are still in the hub have no ``UnsentValues`` yet, so the next tick decides on them.
  private func wouldCopy(at revision: Int64, _ now: Instant) -> Bool {
    previous.hasDeferred && hasUnpinnedValues(through: revision)
      || unsent.values.contains { $0.deserveWait(ofCompactionAt: revision, now: now) }
  }

  /// A request waits for the compaction, so only quick watchers may still pass it.
  func shortenReprieve() {
    let soon = store.clock() + Limits.urgentWatcherGrace
    guard let until = reprieve?.until, soon < until else { return }
    reprieve?.until = soon
    compacted(to: hub.compactRevision)
  }

  func endReprieve() {
    hub.compacted(to: hub.compactRevision)
    reprieve = nil
  }

  func hasUnpinnedValues(through revision: Int64) -> Bool {
    previous.firstUnpinned.map { $0 <= revision } ?? false
  }

  /// - Precondition: all deliveries have been taken and sent.
  func pinValues(through revision: Int64) {
    previous.pin(unsent.keys.sorted().flatMap { unsent[$0]?.takeUnpinned(through: revision) ?? [] })
    previous.firstUnpinned = unsent.values.compactMap(\.firstUnpinned).min()
  }

  func checkPreviousValue(of event: WatchEvent) { previous.check(event) }

  /// A message may be half sent, so the whole stream has to end, and not just one watcher.
  private func endOverdueStreams(_ shortage: () -> DiskShortage) {
    let now = store.clock()
    let overdue = unsent.filter {
      $1.areOverdue(now: now, tick: lastTick.gap, shortage: shortage)
    }
    for stream in overdue.keys.sorted() {
      unsent.removeAndShrink(stream)
      store.host.deliver([WatchDelivery(stream: stream, outputs: [], slice: .overdue)])
    }
  }

  func storeReplaced() {
    reprieve = nil
    hub.storeRestored(
      currentRevision: store.machine.kv.currentRevision,
      compactRevision: store.machine.kv.compactRevision)
    permissionsChanged()
  }

  func permissionsChanged() {
    let pauses = hub.checkPermissions(now: store.clock(), store.machine.auth)
    for pause in pauses { store.host.measured(.watchPause(pause)) }
    mayCatchUp = true
  }

  // MARK: - Catching up

  var hasWork: Bool { hub.hasUnsynced && mayCatchUp && canReadHistory || hub.hasClosed }

  /// During an installation, it is too late to pin the values that a pass would defer.
  private var canReadHistory: Bool { !isAtReader && !store.isInstalling }

  private var passBytes: Int { min(Limits.readerBatchBytes, hub.memory.window) }

  /// Makes one pass over the history for lagging watchers, and more if the writes require it.
  func step() {
    hub.removeClosed(atMost: Limits.watcherRemovalsPerSlice)
    guard hub.hasUnsynced, canReadHistory else { return }
    repeat {
      guard let request = hub.nextCatchUp() else { return mayCatchUp = false }
      if readers.isCold(from: Revision(main: request.from)) { return loadHistory(for: request) }
      readHistory(for: request)
    } while hub.isCatchUpOverdue
  }

  /// Has a reader bring the pass's records into memory, and then their previous values.
  private func loadHistory(for request: CatchUpRequest) {
    isAtReader = true
    let finish = { [unowned self] in
      isAtReader = false
      if canReadHistory { readHistory(for: request) }
    }
    let job = ReaderJob.loadHistory(
      from: Revision(main: request.from), records: request.recordsMax, bytes: passBytes)
    readers.load(job) { [unowned self] in
      guard hub.wantsPrevious(request), let changes = history(for: request)?.changes else {
        return finish()
      }
      readers.load(.load(previous.immediateRecords(of: changes)), then: finish)
    }
  }

  /// Nil if a compaction has overtaken the request while it was being loaded.
  private func history(for request: CatchUpRequest) -> (changes: [Change], next: Int64)? {
    var changes: [Change] = []
    let next = try? store.machine.kv.changes(
      from: request.from, recordsMax: request.recordsMax, bytesMax: passBytes,
      kept: reprieve?.keptRevision, matching: hub.makeKeyFilter(), into: &changes)
    return next.map { (changes, $0) }
  }

  private func readHistory(for request: CatchUpRequest) {
    guard case (var changes, let next)? = history(for: request) else { return }
    let through = min(next - 1, request.through)
    if next - 1 > through { changes.removeAll { $0.revision.main > through } }
    var verdict = PreviousValues.Verdict()
    hub.catchUp(request, changes: changes, through: through) {
      previous.value(before: $0, among: changes, &verdict)
    }
  }

  // MARK: - Output

  func takeDeliveries() -> [WatchDelivery] {
    guard hub.hasOutput else { return [] }
    var deliveries = hub.takeOutput()
    if store.machine.kv.store.damagedReads > 0 {
      for index in deliveries.indices { hub.cancelDamaged(in: &deliveries[index]) }
    }
    previous.markDeferred(in: &deliveries)
    return deliveries
  }

  func send(_ deliveries: consuming [WatchDelivery]) {
    // A stream may have a quarter of what is free in the events' half of the responses, so that slow
    // ones leave memory for reads. Whatever the others hold, it has its share of another eighth.
    let (half, free) = (store.settings.memory.eventBytesMax, store.settings.memory.freeForEvents)
    let share = max(free / 4, half / 4 / max(1, flows.count), Limits.socketBytesMax)
    hub.memory.window = min(share, store.settings.memory.watchWindowMax)
    for index in deliveries.indices {
      let (delivery, stream) = (deliveries[index], deliveries[index].stream)
      for case .events(let batch) in delivery.outputs { load.record(batch.events, on: stream) }
      deliveries[index].term = store.machine.appliedTerm
      deliveries[index].receipt = charge(delivery, to: &flows[stream, default: WatchFlow()])
    }
    store.host.deliver(deliveries)
    mayCatchUp = true
  }

  /// Blocks the stream if its window is full. Only some deliveries get a receipt, because returning
  /// one wakes this thread.
  private func charge(_ delivery: WatchDelivery, to flow: inout WatchFlow) -> Int? {
    flow.delivered += delivery.eventBytes + delivery.ownBytes
    if let values = delivery.deferred { charge(values, of: delivery.stream, to: &flow) }
    if flow.idleSince != nil || flow.unsentBytes >= hub.memory.window {
      flow.idleSince = flow.idleSince ?? store.clock()
      hub.streamBlocked(id: delivery.stream)
    } else if delivery.deferred == nil, flow.delivered - flow.lastReceipt < hub.memory.window / 16 {
      return nil
    }
    flow.lastReceipt = flow.delivered
    return flow.delivered
  }

  /// Values cost nothing until they are pinned, and a client that keeps up soon frees them.
  private func charge(_ values: DeferredValues, of id: WatchHub.StreamID, to flow: inout WatchFlow)
  {
    let now = store.clock()
    if unsent[id]?.areHoarded(now: now, tick: lastTick.gap) == true {
      flow.delivered += values.total.bytes
    }
    unsent[id, default: UnsentValues()].add(values, receipt: flow.delivered, now: now)
  }
}

extension MemoryBudget {
  fileprivate var eventBytesMax: Int { responses.limit / 2 }
  fileprivate var freeForEvents: Int { eventBytesMax - events.used }
}
