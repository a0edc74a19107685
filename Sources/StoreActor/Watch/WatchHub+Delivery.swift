public import ApusBase
import ApusScheduling

/// A change that is being delivered to watchers. Each encoding is created on first use and then
/// shared. It is kept in a one-element array, which new batches share until they grow.
struct PreparedChange {
  let change: Change
  private let budget: Budget?
  private var plain: [WatchEvent] = []
  private var withPrevious: [WatchEvent] = []

  init(_ change: Change, _ budget: Budget?) { (self.change, self.budget) = (change, budget) }

  /// Looks up the previous key-value, once. Must precede `event(withPrevious: true)`. Call it only
  /// for watchers that want that value, because passing the closure retains and releases its
  /// captures each time.
  mutating func findPrevious(_ previous: (Change) -> Bytes?) {
    guard withPrevious.isEmpty else { return }
    withPrevious =
      if let value = previous(change) {
        [WatchEvent(change: change, previous: value, budget: budget)]
      } else {
        event(withPrevious: false)
      }
  }

  mutating func event(withPrevious wanted: Bool) -> [WatchEvent] {
    if wanted { return withPrevious }
    if plain.isEmpty { plain = [WatchEvent(change: change, previous: nil, budget: budget)] }
    return plain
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
  ///   - previous: the encoded key-value before a change, nil if there was none or it is compacted.
  ///     Asked at most once per change, and only if a watcher that takes the change wants it.
  public mutating func notify(
    _ changes: [Change], revision: Int64, previous: (Change) -> Bytes?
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
    for change in changes {
      assert(change.revision.main == revision)
      found.removeAll(keepingCapacity: true)
      index.match(change.key, into: &found)
      guard !found.isEmpty else { continue }
      var prepared = PreparedChange(change, memory.events)
      for slot in found where wants(change, slot) {
        guard accepts(revision, for: slot) else {
          markLagging(slot, next: revision)
          continue
        }
        if watchers[slot].wantsPrevious { prepared.findPrevious(previous) }
        queue(&prepared, for: slot)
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

  /// Whether a watcher's stream accepts a change of this revision now. A revision is never split
  /// between batches, so once its first change is accepted, the others are too.
  func accepts(_ revision: Int64, for slot: Int) -> Bool {
    watchers[slot].acceptedRevision == revision || takesEvents(watchers[slot].stream)
  }

  /// Queues a change that the watcher's stream accepts.
  mutating func queue(_ prepared: inout PreparedChange, for slot: Int) {
    let stream = watchers[slot].stream
    if streams[stream].queue.isEmpty { streamsWithOutput.append(stream) }
    let event = prepared.event(withPrevious: watchers[slot].wantsPrevious)
    streams[stream].add(event, for: &watchers[slot], limits)
    pendingEvents += 1
    eventsDelivered += 1
  }

  /// Whether events of one more revision may be queued on the stream.
  func takesEvents(_ stream: Int) -> Bool {
    !streams[stream].isBlocked
      && streams[stream].queuedBytes < min(limits.bytesPerStreamMax, memory.window)
  }
}

extension WatchHub.Stream {
  /// - Parameter event: an array of one; see ``PreparedChange``.
  fileprivate mutating func add(
    _ event: [WatchEvent], for watcher: inout WatchHub.Watcher, _ limits: WatchLimits
  ) {
    let first = event[0]
    let (revision, bytes) = (first.revision.main, first.encoded.count)
    let continues = watcher.acceptedRevision == revision
    if continues || canExtend(watcher.batch, bytes: bytes, limits) {
      precondition(watcher.batch.epoch == epoch, "revision delivered twice")
      batches[watcher.batch.position].append(first)
    } else {
      watcher.batch = WatchHub.OpenBatch(epoch: epoch, position: batches.count)
      queue.append(.batch(batches.count))
      batches.append(
        WatchBatch(
          watchID: watcher.id, headerRevision: revision, events: event, bytes: bytes,
          fragment: watcher.fragment))
    }
    if !continues { watcher.batch.revisionCount += 1 }
    watcher.acceptedRevision = revision
    watcher.isQuiet = false
    queuedBytes += bytes
    queuedEvents += 1
  }

  /// Whether a watcher's last batch is still queued, open and small enough.
  @inline(__always)
  private func canExtend(_ batch: WatchHub.OpenBatch, bytes: Int, _ limits: WatchLimits) -> Bool {
    batch.epoch == epoch && batch.position >= mergeFrom
      && batch.revisionCount < limits.revisionsPerBatchMax
      && batches[batch.position].bytes + bytes <= limits.bytesPerBatchMax
  }

  mutating func takeOutputs() -> [WatchOutput] {
    let batches = exchange(&batches, with: [])
    return exchange(&queue, with: []).map {
      switch $0 {
      case .output(let output): output
      case .batch(let position): .events(batches[position])
      }
    }
  }
}

extension WatchBatch {
  fileprivate mutating func append(_ event: consuming WatchEvent) {
    bytes += event.encoded.count
    headerRevision = event.revision.main
    // A batch that gets a second event usually gets more.
    if events.count == 1 { events.reserveCapacity(16) }
    events.append(event)
  }
}
