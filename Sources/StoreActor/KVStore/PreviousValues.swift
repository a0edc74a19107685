import ApusActors
import ApusBase
import ApusScheduling
import ApusStorage

/// Supplies the values that watched changes have replaced.
///
/// The deletion of a prefix replaces more than the store's thread may wait for, or the memory may hold.
/// So the values of a large revision are deferred: the ``PreviousValueReader`` takes them over.
final class PreviousValues {
  /// The last revision whose size was examined, during one walk over a list of changes.
  struct Verdict {
    fileprivate var revision: Int64 = 0
    fileprivate var positions = 0..<0
    fileprivate var isLarge = false
    fileprivate var damaged: Set<Revision> = []
  }

  private let store: StoreState
  private let reader: PreviousValueReader
  /// The oldest readable revision, while a compaction waits for watchers.
  @exclusivity(unchecked) var keptRevision: Int64?
  /// No earlier revision has a deferred value that is neither sent nor pinned.
  @exclusivity(unchecked) var firstUnpinned: Int64?
  /// Whether the hub has queued events with deferred values.
  @exclusivity(unchecked) private(set) var hasDeferred = false

  init(_ store: StoreState, inbox: Inbox<StoreInput>, executor: any ActorExecutor) {
    self.store = store
    reader = PreviousValueReader(
      backend: store.backend, memory: store.settings.memory.events, host: store.host,
      store: inbox, executor: executor)
    reader.start()
  }

  /// - Parameter changes: in order of revision, and with the others of its revision.
  func value(before change: Change, among changes: [Change], _ verdict: inout Verdict)
    -> PreviousValue?
  {
    if changes.count > 1, defers(change.revision.main, among: changes, &verdict),
      let value = Self.deferredValue(change, keptRevision, &store.machine),
      // A failed read now ends only the watchers that need the value, and later their whole stream.
      !verdict.damaged.contains(value.record), !store.buffers.isBuffered(value.record)
    {
      firstUnpinned = min(firstUnpinned ?? .max, change.revision.main)
      hasDeferred = true
      return .deferred(record: value.record, byteCount: value.bytes)
    }
    return Self.record(change.key, change.revision, keptRevision, &store.machine)
      .map(PreviousValue.record)
  }

  /// Without a view, the streams fail when they reach these values, and their clients watch again.
  func pin(_ values: [DeferredValues]) {
    guard !values.isEmpty, let buffers = try? BufferedRecordStore(backend: store.backend) else {
      return
    }
    let records = DiskRecords(buffers: buffers, failed: store.machine.kv.store.failed)
    reader.inbox.send(.pin(values, LentView(records: records)))
  }

  /// Only the store knows whether the value should still be there. Its read reports any damage.
  func check(_ event: WatchEvent) {
    _ = Self.record(event.key, event.revision, keptRevision, &store.machine)
  }

  /// Takes all that the hub has queued.
  func markDeferred(in deliveries: inout [WatchDelivery]) {
    guard exchange(&hasDeferred, with: false) else { return }
    DeferredValues.attach(to: &deliveries, reader: reader.inbox)
  }

  /// The records that ``value(before:among:_:)`` would read for these changes.
  func immediateRecords(of changes: [Change]) -> [Revision] {
    var verdict = Verdict()
    return changes.compactMap {
      isLarge($0.revision.main, among: changes, &verdict)
        ? nil : record(of: $0.key, before: $0.revision)
    }
  }

  private func record(of key: Bytes, before revision: Revision) -> Revision? {
    store.machine.kv.index.revision(of: key, at: revision.main - 1)
  }

  /// The disk reads the values of a small revision side by side, so that this thread waits only once.
  private func defers(_ revision: Int64, among all: [Change], _ verdict: inout Verdict) -> Bool {
    guard revision != verdict.revision, !isLarge(revision, among: all, &verdict) else {
      return verdict.isLarge
    }
    guard verdict.positions.count > 1, store.buffers.needsHints else { return false }
    let records = all[verdict.positions].compactMap { record(of: $0.key, before: $0.revision) }
    store.buffers.readAhead(records[...], bytesMax: Limits.watchQueueBytes)
    return false
  }

  private func isLarge(_ revision: Int64, among all: [Change], _ verdict: inout Verdict) -> Bool {
    guard revision != verdict.revision else { return verdict.isLarge }
    let start = all.indices.partitionPoint { all[$0].revision.main < revision }
    let changes = all[start..<all.indices.partitionPoint { all[$0].revision.main <= revision }]
    let isLarge =
      changes.count > Limits.eventsWithImmediatePrevious
      || changes.count > 1
        && changes.reduce(0) { $0 + (Self.size($1, keptRevision, &store.machine) ?? 0) }
          > Limits.watchQueueBytes
    let damaged = isLarge ? Set(store.backend.damagedValues.unmended) : []
    verdict = Verdict(
      revision: revision, positions: changes.indices, isLarge: isLarge, damaged: damaged)
    return isLarge
  }

  // These take the state machine as `inout`, because the compiler would otherwise copy it.

  @inline(never)
  private static func record(
    _ key: Bytes, _ revision: Revision, _ kept: Int64?, _ machine: inout StateMachine<DiskRecords>
  ) -> Bytes? {
    machine.kv.previousKeyValue(of: key, before: revision.main, kept: kept)
  }

  @inline(never)
  private static func deferredValue(
    _ change: Change, _ kept: Int64?, _ machine: inout StateMachine<DiskRecords>
  ) -> (record: Revision, bytes: Int)? {
    let (key, main) = (change.key, change.revision.main)
    guard let record = machine.kv.previousRecord(of: key, before: main, kept: kept),
      let bytes = machine.kv.index.bytesReplaced(of: key, at: Revision(main: main))
    else { return nil }
    return (record, bytes)
  }

  @inline(never)
  private static func size(
    _ change: Change, _ kept: Int64?, _ machine: inout StateMachine<DiskRecords>
  ) -> Int? {
    machine.kv.previousByteCount(of: change.key, before: change.revision.main, kept: kept)
  }
}
