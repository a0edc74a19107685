import ApusBase
import ApusScheduling

/// Matches changes to the member's watchers, and queues the responses of each watch stream.
///
/// The store's actor owns this value and uses it only on the store thread. It calls `notify` for
/// every revision in the step that makes the revision readable, supplies history for lagging
/// watchers, and sends the result of `takeOutput` to the clients.
///
/// A watcher is *synced* if all its events up to `currentRevision` have been queued. Otherwise it
/// is *lagging*, and catches up from the history, starting at its `next` revision. No event is ever
/// skipped: a watcher that needs compacted history is cancelled with the compact revision.
public struct WatchHub: Sendable {
  /// Chosen by the owner of the streams; never reused while open.
  public typealias StreamID = UInt64

  enum Queued: Sendable {
    case output(WatchOutput)
    /// A position in ``QueuedBatches``. The payload of an enum could not grow in place.
    case batch(Int)
  }

  /// One client stream.
  struct Stream: Sendable {
    var id: StreamID
    var clientAddress = ""
    /// Slot of each watcher by its id, `reserved` for an id whose watcher a compaction ended.
    var watchers: [Int64: Int] = [:]
    var nextID: Int64 = 0
    var queue: [Queued] = []
    var queuedEvents = 0
    var queuedBytes = 0
    /// Counts `takeOutput` calls, from 1: tells whether a remembered position is still queued.
    var epoch: UInt64 = 1
    /// Batches before this position are closed: a progress report follows them.
    var mergeFrom = 0
    /// The revision of the event that it has accepted last.
    var lastRevision: Int64 = 0
    /// What it has accepted of a revision for further watchers after that revision had filled it.
    var excess = (revision: Int64(0), batches: 0, events: 0)
    var isBlocked = false
    /// A closed stream keeps its slot until its watchers have been removed.
    var isClosed = false
    var laggingCount = 0
    /// Its lagging watchers while it is blocked, where no pass has to look at them.
    var parked: [WatcherReference] = []
    /// The number of watchers, not counting reserved IDs.
    var watcherCount = 0
    /// Upper bound of the start revisions on this stream.
    var highestStart: Int64 = 0
  }

  /// Replaces the slot in `Stream.watchers` if a compaction cancelled the watcher. Its ID stays
  /// taken.
  static let reserved = -1

  /// A watcher. Slots are reused, and `generation` distinguishes the successive watchers of one
  /// slot.
  struct Watcher: Sendable {
    var generation: UInt64 = 0
    var isLive = true
    var stream: Int
    let id: Int64
    var range: KeyRange
    /// The requested start revision. 0 means the first revision after the watcher's creation.
    let start: Int64
    let wantsPuts: Bool
    let wantsDeletes: Bool
    let wantsPrevious: Bool
    let wantsProgress: Bool
    let fragment: Bool
    /// Nothing below this revision is delivered. When lagging: the first revision not yet queued.
    var next: Int64
    var isSynced: Bool
    /// No events since the last progress tick.
    var isQuiet = true
    /// The last revision for which an event was queued.
    var acceptedRevision: Int64 = 0
    var batch = OpenBatch()
    /// Nil for the member's own watchers.
    var owner: WatchOwner?
    /// Set while its owner lacks the permission. It then counts as lagging, but is neither in `lagging` nor
    /// parked.
    var suspendedUntil = Instant.never
    /// Set from a suspension until it has caught up again.
    var wasSuspended = false

    /// The oldest revision that it reads while it is lagging.
    var oldestNeeded: Int64 { wantsPrevious ? next - 1 : next }
    var isSuspended: Bool { suspendedUntil != .never }
  }

  /// A watcher's last batch, which later events may join as long as it is queued.
  struct OpenBatch: Sendable {
    /// The stream's epoch when the batch was queued. If that has changed, the batch has left the
    /// queue.
    var epoch: UInt64 = 0
    /// The batch's position in ``QueuedBatches``.
    var position = 0
    /// Distinct revisions among its events.
    var revisionCount = 0
  }

  public let limits: WatchLimits
  /// Accounts for the events, and lowers ``WatchLimits/bytesPerStreamMax`` when they are many.
  var memory: (events: Budget?, window: Int) = (nil, .max)
  /// The last revision announced.
  public internal(set) var currentRevision: Int64
  public internal(set) var compactRevision: Int64

  var streams: [Stream] = []
  var freeStreams: [Int] = []
  var streamSlots: [StreamID: Int] = [:]
  var watchers: [Watcher] = []
  var freeSlots: [Int] = []
  /// The closed streams, and the slots that their watchers had.
  var closed: [(stream: Int, slots: [Int])] = []
  /// The slots of the watchers that want progress notifications.
  var reporting: Set<Int> = []
  var index = WatcherIndex()
  var queued = QueuedBatches()
  /// Streams that have output, in the order of their first one. Some may have been closed since.
  var streamsWithOutput: [Int] = []
  /// Lagging watchers that are not parked; entries of ended watchers are dropped on the way.
  var lagging: [WatcherReference] = []
  var laggingCount = 0
  /// No suspension ends before this. If it is `never`, no watcher is suspended.
  var nextSuspensionEnd = Instant.never
  var sweep = HistorySweep()
  var pendingEvents = 0
  var eventsDelivered: UInt64 = 0
  var revisionsRead: Int64 = 0
  /// Reused by `notify`.
  var matched: [Int] = []

  /// - Parameters:
  ///   - currentRevision: the store's revision; the next one announced is one higher.
  ///   - compactRevision: the store's compacted revision, 0 or less if none.
  public init(currentRevision: Int64, compactRevision: Int64, limits: WatchLimits = .init()) {
    self.currentRevision = currentRevision
    self.compactRevision = compactRevision
    self.limits = limits
  }

  public var statistics: WatchStatistics {
    WatchStatistics(
      streams: streamSlots.count, watchers: index.count, slowWatchers: laggingCount,
      pendingEvents: pendingEvents, eventsDelivered: eventsDelivered, revisionsRead: revisionsRead)
  }

  // MARK: Streams

  public mutating func openStream(id: StreamID, clientAddress: String = "") {
    precondition(streamSlots[id] == nil, "watch stream opened twice")
    let slot = freeStreams.popLast() ?? streams.count
    if slot == streams.count {
      streams.append(Stream(id: id))
    } else {
      streams[slot] = Stream(id: id)
    }
    streams[slot].clientAddress = clientAddress
    streamSlots[id] = slot
  }

  /// Ends every watcher of the stream and drops what is queued for it. Unknown ids are ignored.
  ///
  /// - Parameter count: how many watchers to remove now. ``removeClosed(atMost:)`` removes the rest.
  public mutating func closeStream(id: StreamID, removing count: Int = .max) {
    guard let position = streamSlots.removeAndShrink(id) else { return }
    var slots = exchange(&streams[position].watchers, with: [:]).values.filter {
      $0 != Self.reserved
    }
    // Removals shape the order in which other watchers are matched, and a simulation must repeat.
    if slots.count <= Limits.watcherRemovalsPerSlice { slots.sort(by: >) }
    closed.append((position, slots))
    (streams[position].isClosed, streams[position].isBlocked) = (true, true)
    streams[position].queue = []
    pendingEvents -= streams[position].queuedEvents
    if streamsWithOutput.last == position { streamsWithOutput.removeLast() }
    if !hasOutput { queued.removeAll() }
    removeClosed(atMost: count)
  }

  public var hasClosed: Bool { !closed.isEmpty }

  /// Removes watchers of closed streams. All of them at once could hold up the writes.
  public mutating func removeClosed(atMost count: Int) {
    var left = count
    while let position = closed.last?.stream {
      while left > 0, let slot = closed[closed.count - 1].slots.popLast() {
        left -= 1
        // A compaction may have ended the watcher, and another may have its slot by now.
        if watchers[slot].isLive, watchers[slot].stream == position { removeWatcher(slot) }
      }
      guard closed.last?.slots.isEmpty == true else { return }
      closed.removeLast()
      streams[position] = Stream(id: streams[position].id)
      freeStreams.append(position)
    }
  }

  /// The stream takes no more events for now (full window or queue). Its watchers fall behind.
  public mutating func streamBlocked(id: StreamID) {
    if let slot = streamSlots[id] { streams[slot].isBlocked = true }
  }

  /// The stream takes events again; watchers that fell behind are served by the next catch-ups.
  public mutating func streamReady(id: StreamID) {
    guard let slot = streamSlots[id] else { return }
    streams[slot].isBlocked = false
    lagging += exchange(&streams[slot].parked, with: [])
  }

  // MARK: Watchers

  /// Creates a watcher and queues exactly one creation response, plus a cancellation if its start
  /// revision is compacted. The watcher takes effect at `currentRevision`, which the response
  /// carries.
  ///
  /// - Parameter refusal: why authorization failed, if it did. It is passed in because that error
  ///   must be reported after one of the checks here and before the others.
  public mutating func create(
    stream id: StreamID, request: WatchCreate, refusal: String? = nil, owner: WatchOwner? = nil
  ) {
    guard let position = streamSlots[id] else { return }
    if request.startRevision < 0 {
      return refuse(position, "etcdserver: mvcc: required revision has been compacted")
    }
    if let refusal { return refuse(position, refusal) }
    guard let range = request.range else { return refuse(position, "mvcc: watcher range is empty") }
    guard let watchID = assignID(request.watchID, on: position) else {
      return refuse(position, "mvcc: duplicate watch ID provided on the WatchStream")
    }
    queue(.created(watchID: watchID, revision: currentRevision), on: position)
    let isPast = request.startRevision > 0 && request.startRevision <= currentRevision
    if isPast && request.startRevision < compactRevision {
      streams[position].watchers[watchID] = Self.reserved
      queue(.compacted(watchID: watchID, compactRevision: compactRevision), on: position)
      return
    }
    let watcher = Watcher(
      stream: position, id: watchID, range: range, start: request.startRevision,
      wantsPuts: !request.noPut, wantsDeletes: !request.noDelete, wantsPrevious: request.prevKV,
      wantsProgress: request.progressNotify, fragment: request.fragment,
      next: request.startRevision > 0 ? request.startRevision : currentRevision + 1,
      isSynced: true, owner: owner)
    let slot = add(watcher)
    if isPast { markLagging(slot, next: request.startRevision) }
  }

  /// Cancels a watcher and queues the response. An unknown ID gets no response.
  public mutating func cancel(stream id: StreamID, watchID: Int64) {
    guard let position = streamSlots[id], remove(watchID, from: position) else { return }
    queue(.canceled(watchID: watchID, revision: currentRevision), on: position)
  }

  mutating func remove(_ watchID: Int64, from position: Int) -> Bool {
    guard let entry = streams[position].watchers.removeAndShrink(watchID) else { return false }
    if entry != Self.reserved { removeWatcher(entry) }
    return true
  }

  /// Cancels each watcher that would get a damaged value. It gets neither a later event nor a
  /// progress notification that covers it.
  mutating func cancelDamaged(in delivery: inout WatchDelivery) {
    guard let position = streamSlots[delivery.stream] else { return }
    var damaged: Set<Int64> = []
    delivery.outputs = delivery.outputs.filter { output in
      if case .progress = output { return damaged.isEmpty }
      guard case .events(let batch) = output else { return true }
      if batch.events.contains(where: \.isDamaged) { damaged.insert(batch.watchID) }
      return !damaged.contains(batch.watchID)
    }
    for id in damaged.sorted() where remove(id, from: position) {
      delivery.outputs.append(.damaged(watchID: id))
    }
  }

  /// History below `revision` is gone. Lagging watchers that still need it are cancelled.
  /// To be called before any history is read that lacks it.
  ///
  /// - Parameter isSpared: the streams for which the owner keeps that history. It must call again
  ///   before it removes any.
  /// - Returns: whether a watcher of such a stream needs it.
  @discardableResult
  public mutating func compacted(
    to revision: Int64, isSpared: (StreamID) -> Bool = { _ in false }
  ) -> Bool {
    compactRevision = max(compactRevision, revision)
    guard laggingCount > 0 else { return false }
    var isNeeded = false
    for reference in lagging + streams.flatMap(\.parked) + suspended
    where isLive(reference) && watchers[reference.slot].oldestNeeded < compactRevision {
      let stream = watchers[reference.slot].stream
      if isSpared(streams[stream].id) {
        isNeeded = true
      } else if watchers[reference.slot].next < compactRevision {
        endByCompaction(reference.slot)
      }
    }
    return isNeeded
  }

  // MARK: Output

  public var hasOutput: Bool { !streamsWithOutput.isEmpty }

  /// Removes and returns everything queued: one delivery per stream, in order within the stream.
  public mutating func takeOutput() -> [WatchDelivery] {
    var deliveries: [WatchDelivery] = []
    deliveries.reserveCapacity(streamsWithOutput.count)
    for position in streamsWithOutput where !streams[position].queue.isEmpty {
      deliveries.append(
        WatchDelivery(
          stream: streams[position].id, outputs: streams[position].takeOutputs(from: &queued),
          eventCount: exchange(&streams[position].queuedEvents, with: 0),
          eventBytes: exchange(&streams[position].queuedBytes, with: 0)))
      streams[position].mergeFrom = 0
      streams[position].epoch += 1
    }
    streamsWithOutput.removeOneByOne()
    queued.removeAll()
    pendingEvents = 0
    return deliveries
  }

  mutating func queue(_ output: WatchOutput, on position: Int) {
    guard !streams[position].isClosed else { return }
    if streams[position].queue.isEmpty { streamsWithOutput.append(position) }
    streams[position].queue.append(.output(output))
  }

  private mutating func refuse(_ position: Int, _ reason: String) {
    queue(.refused(reason: reason, revision: currentRevision), on: position)
  }

  // MARK: Slots

  func isLive(_ reference: WatcherReference) -> Bool {
    watchers[reference.slot].isLive && watchers[reference.slot].generation == reference.generation
  }

  mutating func markLagging(_ slot: Int, next: Int64) {
    if laggingCount == 0 { sweep = HistorySweep() }
    watchers[slot].isSynced = false
    index.mute(slot)
    watchers[slot].next = next
    lagging.append(WatcherReference(slot: slot, generation: watchers[slot].generation))
    laggingCount += 1
    streams[watchers[slot].stream].laggingCount += 1
  }

  /// The caller drops the entry in `lagging`.
  mutating func markSynced(_ slot: Int) {
    (watchers[slot].isSynced, watchers[slot].wasSuspended) = (true, false)
    index.unmute(slot)
    laggingCount -= 1
    streams[watchers[slot].stream].laggingCount -= 1
  }

  /// The id of a new watcher, or nil if the wanted one is taken.
  private mutating func assignID(_ wanted: Int64, on position: Int) -> Int64? {
    if wanted != 0 { return streams[position].watchers[wanted] == nil ? wanted : nil }
    var id = streams[position].nextID
    while streams[position].watchers[id] != nil { id += 1 }
    streams[position].nextID = id + 1
    return id
  }

  private mutating func add(_ watcher: Watcher) -> Int {
    let slot = freeSlots.popLast() ?? watchers.count
    if slot == watchers.count {
      watchers.append(watcher)
    } else {
      let generation = watchers[slot].generation + 1
      watchers[slot] = watcher
      watchers[slot].generation = generation
    }
    index.insert(slot, range: watcher.range)
    if watcher.wantsProgress { reporting.insert(slot) }
    streams[watcher.stream].watchers[watcher.id] = slot
    streams[watcher.stream].watcherCount += 1
    streams[watcher.stream].highestStart = max(
      streams[watcher.stream].highestStart, watcher.start)
    return slot
  }

  /// Frees the slot. The caller has dealt with the id in the stream's table.
  private mutating func removeWatcher(_ slot: Int) {
    let stream = watchers[slot].stream
    index.remove(slot)
    if watchers[slot].wantsProgress { reporting.remove(slot) }
    if !watchers[slot].isSynced {
      laggingCount -= 1
      streams[stream].laggingCount -= 1
      if laggingCount == 0 { lagging.removeAll() }
    }
    streams[stream].watcherCount -= 1
    watchers[slot].isLive = false
    watchers[slot].range = .single([])
    watchers[slot].owner = nil
    freeSlots.append(slot)
  }

  /// The id stays taken until the client cancels it.
  private mutating func endByCompaction(_ slot: Int) {
    let stream = watchers[slot].stream
    let id = watchers[slot].id
    let end = WatchOutput.compacted(
      watchID: id, compactRevision: compactRevision, wasSuspended: watchers[slot].wasSuspended)
    removeWatcher(slot)
    streams[stream].watchers[id] = Self.reserved
    queue(end, on: stream)
  }
}
