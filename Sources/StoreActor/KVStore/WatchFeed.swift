import ApusBase
import ApusScheduling
import ApusStorage
import EtcdAPI

/// Feeds the ``WatchHub`` with changes and history, and encodes what it puts out.
final class WatchFeed: StoreJob {
  private let store: StoreState
  private let readers: ReaderPool
  @exclusivity(unchecked) private var hub: WatchHub
  private var encoder: WatchResponseEncoder
  private let load: LoadRecorder
  /// False after a pass found every lagging watcher blocked, until that may have changed.
  private var mayCatchUp = true
  /// Responses that wait for memory, by stream. Watchers share their events until these are encoded,
  /// so a large revision is in memory once here, however many watchers get it.
  private var held = FairQueue<WatchHub.StreamID, WatchDelivery>()
  /// False once the clients of all held responses were found to be blocked, until that may have changed.
  private var maySendHeld = false
  /// What held responses may take beyond the budget, renewed with each tick. Responses that other
  /// clients leave unread therefore slow a watch down, but never stop it.
  private var overdraftBytes = 0
  private var isAtReader = false
  /// Of the streams that have ever been blocked.
  private var paces: [WatchHub.StreamID: ReadingPace] = [:]
  private(set) var reprieve: Reprieve?
  /// While unread responses use up the memory, any client seems to wait for the member, and fewer
  /// writes would not help it.
  private var lacksMemoryUntil = Instant.zero
  private var yieldsToPeerUntil: Instant?

  init(_ store: StoreState, _ readers: ReaderPool) {
    self.store = store
    self.readers = readers
    load = LoadRecorder(store.settings.load, seed: ~store.machine.settings.member)
    hub = WatchHub(
      currentRevision: store.machine.kv.currentRevision,
      compactRevision: store.machine.kv.compactRevision)
    encoder = WatchResponseEncoder(
      cluster: store.machine.settings.cluster, member: store.machine.settings.member,
      fragmentBytes: store.settings.fragmentBytes)
  }

  var statistics: WatchStatistics { hub.statistics }
  var writeYield: WriteYield { yieldsToPeerUntil != nil ? .trickles : reprieve?.writeYield ?? .no }

  func handle(_ command: WatchCommand) {
    switch command {
    case .open(let stream): hub.openStream(id: stream)
    case .close(let stream):
      hub.closeStream(id: stream)
      paces[stream] = nil
      if held.contains(stream) { held.update { $0.stream == stream ? nil : $0 } }
    case .create(let stream, let request, let caller):
      // etcd gives the reason in the form of a Go gRPC error.
      let refusal = store.refusal(of: request, caller).map {
        "rpc error: code = \($0.code.name) desc = \($0.message)"
      }
      hub.create(stream: stream, request: request, refusal: refusal)
    case .cancel(let stream, let watchID): hub.cancel(stream: stream, watchID: watchID)
    case .progress(let stream): hub.requestProgress(stream: stream)
    case .blocked(let stream):
      hub.streamBlocked(id: stream)
      guard hub.isBlocked(stream) else { break }
      let now = store.clock()
      paces[stream, default: ReadingPace(blockedAt: now)].set(isBlocked: true, now: now)
    case .ready(let stream):
      paces[stream]?.set(isBlocked: false, now: store.clock())
      hub.streamReady(id: stream)
      maySendHeld = !held.isEmpty
    case .yieldToPeer: yieldsToPeerUntil = store.clock() + Limits.watcherPatience
    }
    mayCatchUp = true
  }

  func tick() {
    overdraftBytes = min(overdraftBytes, 0) + Limits.sliceBytes
    mayCatchUp = true
    if reprieve != nil { compacted(to: hub.compactRevision) }
    if let end = yieldsToPeerUntil, store.clock() >= end { yieldsToPeerUntil = nil }
    let interval = store.settings.progressTicks
    if interval > 0, store.ticks % interval == 0 { hub.progressTick() }
  }

  /// Takes the changes of the current revision.
  func notify(_ changes: [Change]) {
    let revision = store.machine.kv.currentRevision
    guard !hub.pass(revision) else { return }
    hub.notify(changes, revision: revision, previous: previous(of:))
  }

  /// Cancels the watchers that need older revisions, unless they get a ``Reprieve``.
  func compacted(to revision: Int64) {
    let (kept, current, now) = (hub.compactRevision, hub.currentRevision, store.clock())
    if maySendHeld || store.settings.memory.responses.isExhausted {
      lacksMemoryUntil = now + Limits.watcherPatience
    }
    // If ground is being lost, the slow clients go first, and then all.
    for slowest in [ReadingPace.Kind.slow, .brisk] {
      var fastest = ReadingPace.Kind.stopped
      let needed = hub.compacted(to: revision) { stream in
        let pace = paces[stream]?.kind(now: now) ?? .starved
        fastest = max(fastest, pace)
        return pace >= slowest
      }
      guard let needed else { return reprieve = nil }
      if now < lacksMemoryUntil { fastest = .slow }
      var next =
        reprieve ?? Reprieve(keptRevision: kept, needed: needed, current: current, now: now)
      if next.update(needed: needed, current: current, pace: fastest, now: now) {
        return reprieve = next
      }
    }
    endReprieve()
  }

  func endReprieve() {
    hub.compacted(to: hub.compactRevision)
    reprieve = nil
  }

  func storeReplaced() {
    reprieve = nil
    hub.storeRestored(
      currentRevision: store.machine.kv.currentRevision,
      compactRevision: store.machine.kv.compactRevision)
  }

  private func previous(of change: Change) -> Bytes? {
    store.machine.kv.previousKeyValue(
      of: change.key, before: change.revision.main, kept: reprieve?.keptRevision)
  }

  // MARK: - Catching up

  var hasWork: Bool { hub.hasUnsynced && mayCatchUp && !isAtReader || canSendHeld }

  /// Makes one pass over the history for lagging watchers, and more if the writes require it.
  func step() {
    if canSendHeld { sendHeld() }
    guard hub.hasUnsynced, !isAtReader else { return }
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
      readHistory(for: request)
    }
    let job = ReaderJob.loadHistory(
      from: Revision(main: request.from), records: request.recordsMax, bytes: Limits.catchUpBytes)
    readers.load(job) { [unowned self] in
      guard hub.wantsPrevious(request), let changes = history(for: request)?.changes else {
        return finish()
      }
      let previous = changes.compactMap {
        store.machine.kv.index.revision(of: $0.key, at: $0.revision.main - 1)
      }
      readers.load(.load(previous), then: finish)
    }
  }

  /// Nil if a compaction has overtaken the request while it was being loaded.
  private func history(for request: CatchUpRequest) -> (changes: [Change], next: Int64)? {
    var changes: [Change] = []
    let next = try? store.machine.kv.changes(
      from: request.from, recordsMax: request.recordsMax, bytesMax: Limits.catchUpBytes,
      kept: reprieve?.keptRevision, matching: hub.makeKeyFilter(), into: &changes)
    return next.map { (changes, $0) }
  }

  private func readHistory(for request: CatchUpRequest) {
    guard case (var changes, let next)? = history(for: request) else { return }
    let through = min(next - 1, request.through)
    if next - 1 > through { changes.removeAll { $0.revision.main > through } }
    hub.catchUp(
      request, changes: changes, through: through, storeRevision: store.machine.kv.currentRevision,
      previous: previous(of:))
  }

  // MARK: - Output

  /// The hub's output. A watcher that would get a damaged value is cancelled in its place, and gets
  /// neither a later event nor a progress notification that covers it.
  func takeDeliveries() -> [WatchDelivery] {
    guard hub.hasOutput else { return [] }
    let deliveries = hub.takeOutput()
    guard store.machine.kv.store.damagedReads > 0 else { return deliveries }
    let intact = deliveries.map(withoutDamagedEvents)
    var cancellations = hub.takeOutput()
    for index in cancellations.indices {
      cancellations[index].cancelReason = EtcdError(KVError.damagedValue).message
    }
    return intact + cancellations
  }

  /// Sends what is small or has memory, and holds the rest.
  func send(_ outputs: [WatchDelivery]) {
    var deliveries: [StreamDelivery] = []
    deliveries.reserveCapacity(outputs.count)
    for output in outputs {
      let fits =
        output.eventBytes <= Limits.sliceBytes
        || output.eventBytes <= store.settings.memory.availableForEvents && !maySendHeld
      if fits, !held.contains(output.stream) {
        deliveries.append(encode(output))
      } else {
        hold(output)
      }
    }
    deliver(deliveries)
  }

  /// Queues each response separately, because a stream with many watchers may need a lot of memory
  /// for all of them.
  private func hold(_ delivery: WatchDelivery) {
    for output in delivery.outputs {
      let bytes = if case .events(let batch) = output { batch.bytes } else { 0 }
      let single = WatchDelivery(
        stream: delivery.stream, outputs: [output], eventBytes: bytes,
        cancelReason: delivery.cancelReason)
      held.append(single, of: delivery.stream)
    }
    hub.setHeld(held.contains(delivery.stream), delivery.stream)
    maySendHeld = true
  }

  private var canSendHeld: Bool {
    maySendHeld && (overdraftBytes > 0 || store.settings.memory.availableForEvents > 0)
  }

  private func sendHeld() {
    var (deliveries, bytes): ([StreamDelivery], Int) = ([], 0)
    while canSendHeld, bytes < Limits.watchQueueBytes {
      let next = held.popFirst(where: { !hub.isBlocked($0.stream) })?.element
      maySendHeld = next != nil && !held.isEmpty
      guard let next else { break }
      if store.settings.memory.availableForEvents <= 0 { overdraftBytes -= next.eventBytes }
      deliveries.append(encode(next))
      bytes += next.eventBytes
      hub.setHeld(held.contains(next.stream), next.stream)
    }
    deliver(deliveries)
  }

  /// Small deliveries share one permit, which is cheaper than one for each.
  private func deliver(_ deliveries: consuming [StreamDelivery]) {
    var smallBytes = 0
    for index in deliveries.indices where deliveries[index].permit == nil {
      smallBytes +=
        deliveries[index].unframed?.delivery.eventBytes ?? deliveries[index].messages.messageBytes
    }
    if smallBytes > Limits.smallResponseBytes {
      let permit = SharedPermit(of: store.settings.memory.responses, bytes: smallBytes)
      for index in deliveries.indices where deliveries[index].permit == nil {
        deliveries[index].permit = permit
      }
    }
    if !deliveries.isEmpty { store.host.deliver(deliveries) }
    mayCatchUp = true
  }

  /// Client threads frame their own responses. Raft's thread is spared that work, and so is any thread
  /// for a large response.
  private func encode(_ output: WatchDelivery) -> StreamDelivery {
    let term = store.machine.appliedTerm
    var delivery = StreamDelivery(stream: output.stream, messages: FramedMessages())
    if store.settings.readers.hasSpareCores, output.eventBytes <= Limits.sliceBytes {
      delivery.unframed = UnframedDelivery(output, encoder, term: term)
    } else {
      delivery.messages = encoder.framed(output, term: term)
    }
    for response in output.outputs { delivery.count(response, in: load) }
    if output.eventBytes > Limits.smallResponseBytes {
      delivery.permit = SharedPermit(of: store.settings.memory.responses, bytes: output.eventBytes)
    }
    return delivery
  }

  private func withoutDamagedEvents(_ delivery: WatchDelivery) -> WatchDelivery {
    var cancelled: Set<Int64> = []
    let outputs = delivery.outputs.filter { output in
      switch output {
      case .events(let batch):
        if batch.events.contains(where: \.lacksValue) { cancelled.insert(batch.watchID) }
        return !cancelled.contains(batch.watchID)
      case .progress: return cancelled.isEmpty
      case .created, .refused, .canceled, .compacted: return true
      }
    }
    for id in cancelled.sorted() { hub.cancel(stream: delivery.stream, watchID: id) }
    return WatchDelivery(stream: delivery.stream, outputs: outputs, eventBytes: delivery.eventBytes)
  }
}

extension WatchEvent {
  /// See ``KeyValueMachine/changes(from:recordsMax:bytesMax:matching:into:)``.
  fileprivate var lacksValue: Bool { change.keyValue.isEmpty || previous?.isEmpty == true }
}

extension StreamDelivery {
  fileprivate mutating func count(_ output: WatchOutput, in load: LoadRecorder) {
    switch output {
    case .events(let batch):
      events += batch.events.count
      load.record(batch.events, on: stream)
    case .progress: progress += 1
    case .created, .refused, .canceled, .compacted: control += 1
    }
  }
}
