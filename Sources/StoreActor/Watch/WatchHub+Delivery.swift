import ApusBase
import ApusScheduling

/// A change that is being delivered to watchers. Each encoding is created on first use and then
/// shared.
struct PreparedChange {
  let change: Change
  private let budget: Budget?
  private var plain: QueuedBatches.Event?
  private var withPrevious: QueuedBatches.Event?

  init(_ change: Change, _ budget: Budget?) { (self.change, self.budget) = (change, budget) }

  @inline(__always)
  fileprivate mutating func event(
    withPrevious isWanted: Bool, in queued: inout QueuedBatches,
    _ previous: (Change) -> PreviousValue?
  ) -> QueuedBatches.Event {
    (isWanted ? withPrevious : plain) ?? encode(withPrevious: isWanted, in: &queued, previous)
  }

  /// If this were inlined, the loop over the watchers would run out of registers.
  @inline(never)
  private mutating func encode(
    withPrevious isWanted: Bool, in queued: inout QueuedBatches,
    _ previous: (Change) -> PreviousValue?
  ) -> QueuedBatches.Event {
    let value = isWanted ? previous(change) : nil
    // Without a previous value, both encodings are the same.
    let event =
      (value == nil ? plain : nil)
      ?? queued.add(WatchEvent(change: change, previous: value, budget: budget))
    if isWanted { withPrevious = event }
    if value == nil { plain = event }
    return event
  }
}

/// The keys of one revision. Few revisions fill a stream, so they are sorted only on demand.
private struct ChangedKeys {
  private let changes: [Change]
  private var sorted: [Bytes]?

  init(_ changes: [Change]) { self.changes = changes }

  var count: Int { changes.count }

  /// - Parameter range: contains at least one of the keys.
  mutating func count(in range: KeyRange) -> Int {
    if case .single = range { return 1 }
    let keys = sorted ?? changes.map(\.key).sorted { $0.precedes($1) }
    sorted = keys
    let start = keys.indices.partitionPoint { keys[$0].precedes(range.start) }
    return (start..<keys.count).partitionPoint { range.contains(keys[$0]) } - start
  }
}

extension WatchHub {
  /// Advances to the next revision if there are no watchers. If it returns false, call `notify`.
  mutating func pass(_ revision: Int64) -> Bool {
    guard index.count == 0, revision == currentRevision + 1 else { return false }
    currentRevision = revision
    return true
  }

  /// Announces one revision, in the step that makes it readable.
  ///
  /// Synced watchers get its changes as one batch, or behind a batch that is still queued. Watchers
  /// of a stream that takes no more fall behind at this revision. If revisions were left out
  /// since the last call, nothing is lost: every watcher goes back to history from its own next one.
  /// - Parameters:
  ///   - changes: all changes of the revision, in order of execution.
  ///   - revision: greater than `currentRevision`.
  ///   - previous: the key-value before a change, nil if there was none or it is compacted.
  ///     Asked at most once per change, and only if a watcher that takes the change wants it.
  public mutating func notify(
    _ changes: [Change], revision: Int64, previous: (Change) -> PreviousValue?
  ) {
    precondition(revision > currentRevision, "revision announced twice")
    if revision > currentRevision + 1 {
      return storeRestored(currentRevision: revision, compactRevision: compactRevision)
    }
    currentRevision = revision
    guard index.count > 0 else { return }
    if laggingCount > 0 { sweep.revisionWritten() }
    // Move the array out of `self`, so that the loop can mutate the hub.
    var found: [Int] = []
    swap(&found, &matched)
    var keys = ChangedKeys(changes)
    for change in changes {
      assert(change.revision.main == revision)
      found.removeAll(keepingCapacity: true)
      index.match(change.key, into: &found)
      guard !found.isEmpty else { continue }
      var prepared = PreparedChange(change, memory.events)
      for slot in found where wants(change, slot) {
        // A revision is never split between batches, so its first change decides for the others.
        guard
          watchers[slot].acceptedRevision == revision || takesEvents(watchers[slot].stream)
            || admitsToFullStream(slot, &keys)
        else {
          markLagging(slot, next: revision)
          continue
        }
        queue(&prepared, for: slot, previous)
      }
    }
    swap(&found, &matched)
  }

  /// The whole store was replaced (snapshot from the leader): every watcher continues from history
  /// at its own next revision. Nothing is replayed, nothing skipped.
  public mutating func storeRestored(currentRevision new: Int64, compactRevision: Int64) {
    let last = currentRevision
    currentRevision = new
    for slot in watchers.indices where watchers[slot].isLive && watchers[slot].isSynced {
      let next = max(watchers[slot].next, last + 1)
      watchers[slot].next = next
      if next <= new { markLagging(slot, next: next) }
    }
    compacted(to: compactRevision)
  }

  /// Whether a watcher's start and filters admit a change of a key in its range.
  func wants(_ change: Change, _ slot: Int) -> Bool {
    guard change.revision.main >= watchers[slot].next else { return false }
    return switch change.kind {
    case .put: watchers[slot].wantsPuts
    case .delete: watchers[slot].wantsDeletes
    }
  }

  /// A full stream still takes the rest of the revision that has filled it, because its other watchers
  /// would need further passes over all of it. Events are shared, so the limits apply only to what
  /// overlapping watchers repeat: batches that outnumber the events, and references to the events.
  @inline(never)
  private mutating func admitsToFullStream(_ slot: Int, _ keys: inout ChangedKeys) -> Bool {
    let (stream, revision) = (watchers[slot].stream, currentRevision)
    guard streams[stream].lastRevision == revision, !streams[stream].isBlocked else { return false }
    if streams[stream].excess.revision != revision { streams[stream].excess = (revision, 0, 0) }
    let (_, batches, events) = streams[stream].excess
    guard (batches - queued.eventCount) * WatchDelivery.overheadBytes < streamBytesMax,
      events - keys.count < limits.repeatedEventsMax
    else { return false }
    // No limit can stop a watcher that has begun, so it is charged in advance.
    streams[stream].excess = (revision, batches + 1, events + keys.count(in: watchers[slot].range))
    return true
  }

  /// Queues a change that the watcher's stream accepts.
  @inline(__always)
  mutating func queue(
    _ prepared: inout PreparedChange, for slot: Int, _ previous: (Change) -> PreviousValue?
  ) {
    let stream = watchers[slot].stream
    let event = prepared.event(withPrevious: watchers[slot].wantsPrevious, in: &queued, previous)
    let isFirst = streams[stream].add(event, for: &watchers[slot], in: &queued, limits)
    if isFirst { streamsWithOutput.append(stream) }
    pendingEvents += 1
    eventsDelivered += 1
  }

  /// Whether events of one more revision may be queued on the stream.
  func takesEvents(_ stream: Int) -> Bool {
    !streams[stream].isBlocked && streams[stream].queuedBytes < streamBytesMax
  }

  private var streamBytesMax: Int { min(limits.bytesPerStreamMax, memory.window) }
}

extension WatchHub.Stream {
  /// - Returns: whether the stream had no output before.
  @inline(__always)
  fileprivate mutating func add(
    _ event: QueuedBatches.Event, for watcher: inout WatchHub.Watcher,
    in queued: inout QueuedBatches, _ limits: WatchLimits
  ) -> Bool {
    let (continues, last) = (watcher.acceptedRevision == event.revision, watcher.batch)
    // The watcher's last batch must still be queued, open and small enough.
    let canExtend =
      last.epoch == epoch && last.position >= mergeFrom
      && last.revisionCount < limits.revisionsPerBatchMax
      && queued.batches[last.position].bytes + event.bytes <= limits.bytesPerBatchMax
    var isFirst = false
    if continues || canExtend {
      precondition(last.epoch == epoch, "revision delivered twice")
      queued.batches[last.position].append(event)
    } else {
      let position = queued.beginBatch(with: event, watchID: watcher.id, fragment: watcher.fragment)
      watcher.batch = WatchHub.OpenBatch(epoch: epoch, position: position)
      isFirst = queue.isEmpty
      queue.append(.batch(position))
    }
    if !continues { watcher.batch.revisionCount += 1 }
    watcher.acceptedRevision = event.revision
    watcher.isQuiet = false
    lastRevision = event.revision
    queuedBytes += event.bytes
    queuedEvents += 1
    return isFirst
  }

  mutating func takeOutputs(from queued: inout QueuedBatches) -> [WatchOutput] {
    // There can be many streams, so each keeps room for only one output.
    defer { if queue.count == 1 { queue.removeLast() } else { queue = [] } }
    return queue.map {
      switch $0 {
      case .output(let output): output
      case .batch(let position): .events(queued.take(at: position))
      }
    }
  }
}
