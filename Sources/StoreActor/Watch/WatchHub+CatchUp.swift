import ApusBase
import ApusScheduling

extension WatchHub {
  /// Whether any watcher is behind, blocked ones included.
  public var hasUnsynced: Bool { laggingCount > 0 }

  /// Whether the owner should make another pass at once, to stay ahead of the writes.
  public var isCatchUpOverdue: Bool { laggingCount > 0 && sweep.isOverdue }

  /// The next slice of history to read, or nil if no watcher that is behind can take events now.
  ///
  /// ``HistorySweep`` chooses the slice. All watchers that need revisions from it share it.
  /// - Parameter revisionLimit: most revisions, if there should be fewer than usual.
  public mutating func nextCatchUp(revisionLimit: Int64 = .max) -> CatchUpRequest? {
    guard laggingCount > 0 else { return nil }
    parkBlocked()
    let size = max(1, min(revisionLimit, Int64(max(limits.passSize, lagging.count))))
    let ready = lagging.filter { takesEvents(watchers[$0.slot].stream) }
    let needed = ready.map { watchers[$0.slot].next }
    guard
      let pass = sweep.nextPass(needed: needed, currentRevision: currentRevision, passSize: size)
    else { return nil }
    let slice = pass.from...max(pass.from, min(pass.from + size - 1, currentRevision))
    return CatchUpRequest(
      from: slice.lowerBound, through: slice.upperBound, recordsMax: Int(size),
      watchers: zip(ready, needed).compactMap { slice.contains($1) ? $0 : nil },
      isSweep: pass.isSweep)
  }

  /// Also drops the watchers that have ended.
  private mutating func parkBlocked() {
    var active = exchange(&lagging, with: [])
    active.removeAll { reference in
      guard isLive(reference) else { return true }
      let stream = watchers[reference.slot].stream
      if streams[stream].isBlocked { streams[stream].parked.append(reference) }
      return streams[stream].isBlocked
    }
    lagging = active
  }

  func wantsPrevious(_ request: CatchUpRequest) -> Bool {
    request.watchers.contains { watchers[$0.slot].wantsPrevious }
  }

  /// A test of whether any watcher's range contains a key, so that other changes need not be copied
  /// from the history. Drop it before the hub changes, or the hub must copy its index.
  public func makeKeyFilter() -> (UnsafeRawBufferPointer) -> Bool {
    var (key, groups): (Bytes, [Int]) = ([], [])
    return { [index] buffer in
      key.removeAll(keepingCapacity: true)
      key.append(contentsOf: buffer)
      groups.removeAll(keepingCapacity: true)
      index.matchGroups(key, into: &groups)
      return !groups.isEmpty
    }
  }

  /// Queues a slice of history for the watchers that asked for it. One that has everything up to
  /// `currentRevision` afterwards is synced again: the next `notify` continues without a gap.
  ///
  /// No other pass may come between the request and this call, but time may: watchers
  /// that ended since are left out, and a
  /// compaction since has cancelled those that needed more than could be read.
  /// - Parameters:
  ///   - changes: every watched change of `request.from...through`, ordered by revision.
  ///   - through: last revision read, inclusive; at most `request.through`.
  ///   - previous: as for `notify`.
  public mutating func catchUp(
    _ request: CatchUpRequest, changes: [Change], through: Int64,
    previous: (Change) -> PreviousValue?
  ) {
    precondition(through <= request.through, "history beyond the slice")
    revisionsRead += max(0, through + 1 - request.from)
    var slice = MatchedChanges(changes, in: request.from..<through + 1, index, memory.events)
    var bytesLeft = limits.bytesPerStreamMax
    // Beyond those bytes, a pass over a large revision goes on until it has as many events as changes.
    if slice.largest.count <= limits.changesPerSmallRevisionMax { slice.largest = (0, 0) }
    let eventsMin = pendingEvents + slice.largest.count
    var lowestNext = through + 1
    let laggingBefore = laggingCount
    // Watcher by watcher, so that each gets few large responses even if the pass ends early.
    for reference in request.watchers
    where isLive(reference) && !watchers[reference.slot].isSuspended {
      let slot = reference.slot
      guard !watchers[slot].isSynced, watchers[slot].next <= through else { continue }
      let positions = slice.positions[index.group(of: slot)] ?? []
      if positions.isEmpty {
        watchers[slot].next = through + 1
      } else if bytesLeft > 0 || pendingEvents < eventsMin {
        let stream = watchers[slot].stream
        let bytesBefore = streams[stream].queuedBytes
        let refused = queue(positions, of: &slice, for: slot, onlyLarge: bytesLeft <= 0, previous)
        watchers[slot].next = refused ?? through + 1
        bytesLeft -= streams[stream].queuedBytes - bytesBefore
        if refused == nil, streams[stream].queuedBytes > bytesBefore {
          queued.batches[watchers[slot].batch.position].headerRevision = through
        }
      }
      lowestNext = min(lowestNext, watchers[slot].next)
      if watchers[slot].next > currentRevision { markSynced(slot) }
    }
    if laggingCount < laggingBefore {
      lagging = lagging.filter { isLive($0) && !watchers[$0.slot].isSynced }
    }
    if request.isSweep {
      sweep.advance(from: request.from, to: lowestNext, currentRevision: currentRevision)
    }
    if bytesLeft <= 0 { sweep.rest() }
  }

  /// Queues the changes at `positions` that a watcher wants.
  /// - Returns: the revision at which its stream took no more; nil if it took all.
  private mutating func queue(
    _ positions: [Int], of slice: inout MatchedChanges, for slot: Int, onlyLarge: Bool,
    _ previous: (Change) -> PreviousValue?
  ) -> Int64? {
    let stream = watchers[slot].stream
    for position in positions where wants(slice.changes[position].change, slot) {
      let revision = slice.changes[position].change.revision.main
      let isLarge = revision == slice.largest.revision
      guard isLarge || !onlyLarge,
        watchers[slot].acceptedRevision == revision || takesEvents(stream)
          || isLarge && !streams[stream].isBlocked
      else { return revision }
      queue(&slice.changes[position], for: slot, previous)
    }
    return nil
  }
}

/// The changes of a slice of history that lie in the range of some watcher.
private struct MatchedChanges {
  var changes: [PreparedChange] = []
  /// Ascending positions in `changes`, for each group of the watcher index that has any.
  var positions: [Int: [Int]] = [:]
  /// The revision with most of these changes.
  var largest = (revision: Int64(0), count: 0)

  init(
    _ all: [Change], in revisions: Range<Int64>, _ index: borrowing WatcherIndex, _ budget: Budget?
  ) {
    var groups: [Int] = []
    var last = largest
    for change in all {
      precondition(revisions.contains(change.revision.main), "change outside the slice")
      groups.removeAll(keepingCapacity: true)
      index.matchGroups(change.key, into: &groups)
      guard !groups.isEmpty else { continue }
      for group in groups { positions[group, default: []].append(changes.count) }
      changes.append(PreparedChange(change, budget))
      last = (change.revision.main, last.revision == change.revision.main ? last.count + 1 : 1)
      if last.count > largest.count { largest = last }
    }
  }
}
