import ApusActors
import ApusBase
import ApusScheduling
import ApusStorage

/// A deferred value that no longer needs the store.
final class PinnedValue {
  fileprivate let record: PinnedRecord
  private let memory: Permit

  fileprivate init(_ record: PinnedRecord, budget: Budget) {
    self.record = record
    memory = Permit(of: budget, bytes: record.memoryBytes + WatchDelivery.overheadBytes / 2)
  }
}

/// The actor that adds deferred values to the events of the streams that ask, and pins those that the
/// store is about to lose.
///
/// Streams ask it directly, so the store never waits for these values, nor they for the store.
///
/// While it pins the values of a large deletion, other streams wait for theirs. A value that is
/// first found damaged here fails its whole stream once. After that, only the watchers that need it
/// are cancelled.
actor PreviousValueReader {
  struct Request: Sendable {
    let events: [WatchEvent]
    let values: DeferredValues
    let stream: WatchHub.StreamID
    var isRepeated = false
  }

  enum Input: Sendable {
    /// The store sends this before it removes the records. The view keeps them until they are pinned.
    case pin([DeferredValues], LentView)
    case complete(Request)
  }

  private struct Unreadable: Error { let event: WatchEvent }

  private nonisolated let executor: any ActorExecutor
  nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }
  nonisolated let inbox = Inbox<Input>(name: "previous values")
  private let backend: Backend
  private let memory: Budget
  private let host: any StoreHost
  private let store: Inbox<StoreInput>

  init(
    backend: Backend, memory: Budget, host: any StoreHost, store: Inbox<StoreInput>,
    executor: any ActorExecutor
  ) {
    self.backend = backend
    self.memory = memory
    self.host = host
    self.store = store
    self.executor = executor
  }

  nonisolated func start() { inbox.connect(to: self, on: executor) { $0.receive(&$1) } }

  private func receive(_ batch: inout ContiguousArray<Input>) {
    let view = try? BufferedRecordStore(backend: backend)
    // Streams that ask at the same time share the work.
    var slices: [[ObjectIdentifier]: Result<Bytes, Unreadable>] = [:]
    var deliveries: [WatchDelivery] = []
    for input in batch {
      switch input {
      case .pin(let values, let lent):
        pin(values, in: lent.records.buffers)
        // What has failed so far may succeed now.
        slices = [:]
      case .complete(let request):
        let identity = request.events.map(ObjectIdentifier.init)
        let result = slices[identity] ?? Self.complete(request.events, in: view)
        slices[identity] = result
        guard let slice = answer(request, with: result) else { continue }
        deliveries.append(WatchDelivery(stream: request.stream, outputs: [], slice: slice))
      }
    }
    if !deliveries.isEmpty { host.deliver(deliveries) }
  }

  private func answer(_ request: consuming Request, with result: Result<Bytes, Unreadable>)
    -> WatchSlice?
  {
    switch result {
    case .success(let encoded):
      request.values.completedEvents += request.events.count
      return .events(encoded)
    case .failure where !request.isRepeated:
      // If the store has removed the value meanwhile, its pin is in the queue already.
      request.isRepeated = true
      inbox.send(.complete(request))
      return nil
    case .failure(let unreadable):
      store.send(.checkPreviousValue(unreadable.event))
      return .damaged
    }
  }

  private static func complete(_ events: [WatchEvent], in view: BufferedRecordStore?)
    -> Result<Bytes, Unreadable>
  {
    let records = events.map { event in
      event.pinned?.record ?? event.deferredRecord.flatMap { try? view?.pin(at: $0) }
    }
    for record in records { record?.readAhead() }
    var failure: Unreadable?
    let encoded = FieldOutput.make(atMost: events.reduce(0) { $0 + $1.byteCount }) { output in
      for (event, record) in zip(events, records) where failure == nil {
        output.raw(event.encoded)
        guard let revision = event.deferredRecord else { continue }
        var isWritten = false
        func write(_ parts: RecordParts) {
          isWritten = parts.byteCount == event.deferredBytes
          if isWritten { parts.write(to: &output) }
        }
        // The store may have an intact copy by now.
        if record?.withIntactParts(write) != true {
          try? view?.withParts(at: revision, write)
        }
        if !isWritten { failure = Unreadable(event: event) }
      }
    }
    return failure.map(Result.failure) ?? .success(encoded)
  }

  // MARK: - Pinning

  private func pin(_ deliveries: [DeferredValues], in view: BufferedRecordStore) {
    // Thousands of streams may share one long list.
    var firstPinned: [UInt64: Int] = [:]
    for delivery in deliveries {
      var completed = delivery.completedEvents
      for case .events(let batch) in delivery.outputs {
        let end = batch.listNumber.flatMap { firstPinned[$0] } ?? batch.events.count
        let start = min(max(0, completed), end)
        completed -= batch.events.count
        for event in batch.events[start..<end] where event.pinned == nil {
          let record = event.deferredRecord.flatMap { try? view.pin(at: $0) }
          event.pinned = record.map { PinnedValue($0, budget: memory) }
        }
        if let list = batch.listNumber { firstPinned[list] = start }
      }
    }
  }
}
