import ApusBase
import ApusScheduling
import ApusStorage
import EtcdAPI

/// Feeds the ``WatchHub`` with changes and history, and encodes what it puts out.
final class WatchFeed: StoreJob {
  private let store: StoreState
  @exclusivity(unchecked) private var hub: WatchHub
  private var encoder: WatchResponseEncoder
  /// False from a pass that found no lagging watcher able to take events, until that may have changed.
  private var mayCatchUp = true

  init(_ store: StoreState) {
    self.store = store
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
    case .close(let stream): hub.closeStream(id: stream)
    case .create(let stream, let request, let caller):
      // etcd gives the reason in the form of a Go gRPC error.
      let refusal = store.refusal(of: request, caller).map {
        "rpc error: code = \($0.code.name) desc = \($0.message)"
      }
      hub.create(stream: stream, request: request, refusal: refusal)
    case .cancel(let stream, let watchID): hub.cancel(stream: stream, watchID: watchID)
    case .progress(let stream): hub.requestProgress(stream: stream)
    case .blocked(let stream): hub.streamBlocked(id: stream)
    case .ready(let stream): hub.streamReady(id: stream)
    }
    mayCatchUp = true
  }

  func tick() {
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

  var hasWork: Bool { hub.hasUnsynced && mayCatchUp }

  /// Makes one pass over the history for lagging watchers, and more if the writes require it.
  func step() {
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

  /// Encodes on this thread, so that the client server only has to send.
  func send(_ outputs: [WatchDelivery]) {
    let term = store.machine.appliedTerm
    store.host.deliver(
      outputs.map { output in
        var delivery = StreamDelivery(
          stream: output.stream, messages: encoder.framed(output, term: term))
        for response in output.outputs { delivery.count(response) }
        return delivery
      })
    mayCatchUp = true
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
  fileprivate mutating func count(_ output: WatchOutput) {
    switch output {
    case .events(let batch): events += batch.events.count
    case .progress: progress += 1
    case .created, .refused, .canceled, .compacted: control += 1
    }
  }
}
