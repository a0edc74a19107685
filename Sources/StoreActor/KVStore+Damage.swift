import ApusBase
import EtcdAPI

// What the store does about damage. A damaged value fails only the requests that need it. Any other
// damage stops the store, because it could no longer apply entries as its peers do.

/// The damaged values that the store reports, and the state in which it last checked them.
struct DamageWatch {
  fileprivate(set) var values: ValueDamage?
  fileprivate var finishedCompaction: Int64 = -1
}

extension KVStore {
  /// Picks up the damage that any thread has met: snapshots, hashes and defragmentations read too.
  func checkForDamage() {
    if let error = backend.environment.damage { stop(after: error) }
    guard let found = backend.damagedValues.summary else { return }
    let finished = machine.kv.finishedCompactRevision
    guard found != damage.values || finished != damage.finishedCompaction else { return }
    let buffers = machine.kv.store.buffers
    backend.damagedValues.forget { $0.main <= finished && (try? buffers.fields(at: $0)) == nil }
    damage = DamageWatch(values: backend.damagedValues.summary, finishedCompaction: finished)
  }

  /// A snapshot has replaced all values.
  func forgetDamagedValues() {
    backend.damagedValues.forget { _ in true }
    damage = DamageWatch()
  }

  func stop(after error: BackendError) -> Never {
    if error.isDamage { machine.kv.store.failed(error) }
    host.failed("\(error)")
  }

  /// Runs a slice of a read, and fails the read if the slice has met a damaged value.
  func readsIntactValues(for read: LongRead, _ slice: () -> Void) -> Bool {
    let before = machine.kv.store.damagedReads
    slice()
    if machine.kv.store.damagedReads == before { return true }
    fail(read.id, EtcdError(KVError.damagedValue))
    return false
  }

  /// The hub's output. A watcher that would get a damaged value is cancelled in its place, and gets
  /// neither a later event nor a progress notification that covers it.
  func takeIntactEvents() -> [WatchDelivery] {
    let deliveries = hub.takeOutput()
    guard machine.kv.store.damagedReads > 0 else { return deliveries }
    let intact = deliveries.map(withoutDamagedEvents)
    var cancellations = hub.takeOutput()
    for index in cancellations.indices {
      cancellations[index].cancelReason = EtcdError(KVError.damagedValue).message
    }
    return intact + cancellations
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
