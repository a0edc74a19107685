import ApusBase

/// The batches of all streams that have not been taken from the ``WatchHub`` yet.
///
/// A batch refers to its events by their positions in one list. So an event is not retained for each
/// watcher, and neighbouring watchers that got the same events leave with the same array.
struct QueuedBatches: Sendable {
  /// An event that is in the list.
  struct Event {
    fileprivate let position: Int
    let revision: Int64
    let bytes: Int
  }

  struct Batch: Sendable {
    fileprivate let watchID: Int64
    fileprivate let fragment: Bool
    var headerRevision: Int64
    fileprivate(set) var bytes: Int
    /// The positions of its events: the last unbroken run, and those before that.
    fileprivate var run: Range<Int>
    fileprivate var earlier: [Int] = []

    @inline(__always)
    mutating func append(_ event: Event) {
      if event.position != run.upperBound { beginRun(at: event.position) }
      run = run.lowerBound..<event.position + 1
      bytes += event.bytes
      headerRevision = event.revision
    }

    private mutating func beginRun(at position: Int) {
      // A batch that gets a second run usually gets more.
      if earlier.isEmpty { earlier.reserveCapacity(16) }
      for position in run { earlier.append(position) }
      run = position..<position
    }
  }

  var batches: [Batch] = []
  private var events: [WatchEvent] = []
  private var lastTaken: (position: Int, events: [WatchEvent])?
  /// See ``WatchBatch/listNumber``.
  private var listNumber: UInt64 = 0

  var eventCount: Int { events.count }

  mutating func add(_ event: consuming WatchEvent) -> Event {
    let added = Event(
      position: events.count, revision: event.revision.main, bytes: event.byteCount)
    events.append(event)
    return added
  }

  /// - Returns: the position of the new batch.
  mutating func beginBatch(with event: Event, watchID: Int64, fragment: Bool) -> Int {
    batches.append(
      Batch(
        watchID: watchID, fragment: fragment, headerRevision: event.revision, bytes: event.bytes,
        run: event.position..<event.position + 1))
    return batches.count - 1
  }

  /// No batch may grow between this call and ``removeAll()``.
  mutating func take(at position: Int) -> WatchBatch {
    let events = takeEvents(at: position)
    return WatchBatch(
      watchID: batches[position].watchID, headerRevision: batches[position].headerRevision,
      events: events, bytes: batches[position].bytes,
      fragment: batches[position].fragment, listNumber: listNumber)
  }

  private mutating func takeEvents(at position: Int) -> [WatchEvent] {
    let (earlier, run) = (batches[position].earlier, batches[position].run)
    if let last = lastTaken, batches[last.position].run == run,
      batches[last.position].earlier == earlier
    {
      return last.events
    }
    var taken: [WatchEvent] = []
    taken.reserveCapacity(earlier.count + run.count)
    for event in earlier { taken.append(events[event]) }
    for event in run { taken.append(events[event]) }
    lastTaken = (position, taken)
    listNumber += 1
    return taken
  }

  mutating func removeAll() {
    // The room that a burst has needed is not kept.
    if events.count + batches.count > 4096 { (batches, events) = ([], []) }
    batches.removeOneByOne()
    events.removeOneByOne()
    lastTaken = nil
  }
}
