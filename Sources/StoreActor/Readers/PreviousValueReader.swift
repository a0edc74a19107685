import ApusActors
import ApusBase
import ApusScheduling
import ApusStorage

/// A previous value that is read only when a stream is ready to send it.
///
/// Unchecked: only the ``PreviousValueReader`` uses the variables.
public final class DeferredValue: @unchecked Sendable {
  let revision: Revision
  let byteCount: Int
  /// Set before any stream can ask for the value, unless it is damaged.
  fileprivate var record: PinnedRecord?
  fileprivate var memory = Permit()

  init(revision: Revision, byteCount: Int) {
    (self.revision, self.byteCount) = (revision, byteCount)
  }
}

/// The actor that pins deferred values, and later adds them to the events of the streams that ask.
///
/// Streams ask it directly, so the store never waits for these values, nor they for the store.
actor PreviousValueReader {
  enum Input: Sendable {
    /// The store sends this before it delivers the events. The view keeps the records until then.
    case pin([DeferredValue], LentView)
    case complete([WatchEvent], for: WatchHub.StreamID)
  }

  private nonisolated let executor: any ActorExecutor
  nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }
  nonisolated let inbox = Inbox<Input>(name: "previous values")
  private let backend: Backend
  private let memory: Budget
  private let host: any StoreHost

  init(backend: Backend, memory: Budget, host: any StoreHost, executor: any ActorExecutor) {
    self.backend = backend
    self.memory = memory
    self.host = host
    self.executor = executor
  }

  nonisolated func start() { inbox.connect(to: self, on: executor) { $0.receive(&$1) } }

  private func receive(_ batch: inout ContiguousArray<Input>) {
    // Streams that ask at the same time share the work.
    var slices: [[ObjectIdentifier]: WatchSlice] = [:]
    var deliveries: [WatchDelivery] = []
    for input in batch {
      switch input {
      case .pin(let values, let view): for value in values { pin(value, in: view.records) }
      case .complete(let events, let stream):
        let identity = events.map(ObjectIdentifier.init)
        let slice = slices[identity] ?? complete(events)
        slices[identity] = slice
        deliveries.append(WatchDelivery(stream: stream, outputs: [], slice: slice))
      }
    }
    if !deliveries.isEmpty { host.deliver(deliveries) }
  }

  private func pin(_ value: DeferredValue, in records: DiskRecords) {
    value.record = try? records.buffers.pin(at: value.revision)
    // An ordinary read reports the damage.
    if value.record == nil { _ = records.withIntactParts(at: value.revision) { _ in } }
    let bytes = (value.record?.memoryBytes ?? 0) + WatchDelivery.overheadBytes / 2
    value.memory = Permit(of: memory, bytes: bytes)
  }

  private func complete(_ events: [WatchEvent]) -> WatchSlice {
    for event in events { event.deferred?.record?.readAhead() }
    var isIntact = true
    let encoded = FieldOutput.make(atMost: events.reduce(0) { $0 + $1.byteCount }) { output in
      for event in events where isIntact {
        output.raw(event.encoded)
        if let value = event.deferred { isIntact = write(value, to: &output) }
      }
    }
    return isIntact ? .events(encoded) : .damaged
  }

  /// - Returns: false if the value is damaged.
  private func write(_ value: DeferredValue, to output: inout FieldOutput) -> Bool {
    var isWritten = false
    func write(_ parts: RecordParts) {
      isWritten = parts.byteCount == value.byteCount
      if isWritten { parts.write(to: &output) }
    }
    if value.record?.withIntactParts(write) != true {
      // The store may have an intact copy by now. If not, this read reports the damage.
      try? BufferedRecordStore(backend: backend).withParts(at: value.revision, write)
    }
    return isWritten
  }
}
