import ApusBase
import ApusScheduling
import ApusStorage
import EtcdAPI

/// Feeds the ``WatchHub`` with changes and history, and encodes what it puts out.
final class WatchFeed: StoreJob {
  private let store: StoreState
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

  init(_ store: StoreState) {
    self.store = store
    load = LoadRecorder(store.settings.load, seed: ~store.machine.settings.member)
    hub = WatchHub(
      currentRevision: store.machine.kv.currentRevision,
      compactRevision: store.machine.kv.compactRevision)
    encoder = WatchResponseEncoder(
      cluster: store.machine.settings.cluster, member: store.machine.settings.member,
      fragmentBytes: store.settings.fragmentBytes)
  }

  var statistics: WatchStatistics { hub.statistics }

  func handle(_ command: WatchCommand) {
    switch command {
    case .open(let stream): hub.openStream(id: stream)
    case .close(let stream):
      hub.closeStream(id: stream)
      if held.contains(stream) { held.update { $0.stream == stream ? nil : $0 } }
    case .create(let stream, let request, let caller):
      // etcd gives the reason in the form of a Go gRPC error.
      let refusal = store.refusal(of: request, caller).map {
        "rpc error: code = \($0.code.name) desc = \($0.message)"
      }
      hub.create(stream: stream, request: request, refusal: refusal)
    case .cancel(let stream, let watchID): hub.cancel(stream: stream, watchID: watchID)
    case .progress(let stream): hub.requestProgress(stream: stream)
    case .blocked(let stream): hub.streamBlocked(id: stream)
    case .ready(let stream):
      hub.streamReady(id: stream)
      maySendHeld = !held.isEmpty
    }
    mayCatchUp = true
  }

  func tick() {
    overdraftBytes = min(overdraftBytes, 0) + Limits.sliceBytes
    mayCatchUp = true
    let interval = store.settings.progressTicks
    if interval > 0, store.ticks % interval == 0 { hub.progressTick() }
  }

  /// Takes the changes of the current revision.
  func notify(_ changes: [Change]) {
    let revision = store.machine.kv.currentRevision
    guard !hub.pass(revision) else { return }
    hub.notify(changes, revision: revision, previous: previous(of:))
  }

  func compacted(to revision: Int64) { hub.compacted(to: revision) }

  func storeReplaced() {
    hub.storeRestored(
      currentRevision: store.machine.kv.currentRevision,
      compactRevision: store.machine.kv.compactRevision)
  }

  private func previous(of change: Change) -> Bytes? {
    store.machine.kv.previousKeyValue(of: change.key, before: change.revision.main)
  }

  // MARK: - Catching up

  var hasWork: Bool { hub.hasUnsynced && mayCatchUp || canSendHeld }

  /// Makes one pass over the history for lagging watchers, and more if the writes require it.
  func step() {
    if canSendHeld { sendHeld() }
    guard hub.hasUnsynced else { return }
    repeat {
      guard let request = hub.nextCatchUp() else { return mayCatchUp = false }
      readHistory(for: request)
    } while hub.isCatchUpOverdue
  }

  private func readHistory(for request: CatchUpRequest) {
    var changes: [Change] = []
    let next: Int64
    do throws(KVError) {
      next = try store.machine.kv.changes(
        from: request.from, recordsMax: request.recordsMax, bytesMax: Limits.catchUpBytes,
        matching: hub.makeKeyFilter(), into: &changes)
    } catch {
      preconditionFailure("watchers behind the compaction were cancelled: \(error)")
    }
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
      smallBytes += deliveries[index].messages.messageBytes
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

  /// Encodes on this thread, so that the client server only has to send.
  private func encode(_ output: WatchDelivery) -> StreamDelivery {
    var delivery = StreamDelivery(
      stream: output.stream, messages: encoder.framed(output, term: store.machine.appliedTerm))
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
