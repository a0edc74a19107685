extension WatchHub {
  /// Frees the slots that a peak has left behind, once most of a large table is unused.
  ///
  /// Streams and watchers get new slots, so no ``CatchUpRequest`` may be outstanding.
  public mutating func shrinkIfSparse() {
    let slots = watchers.count + streams.count
    guard slots > 1024, index.count + streamSlots.count < slots / 8, !hasClosed else { return }
    let openStreams = streamSlots.values.sorted()
    let liveWatchers = watchers.indices.filter { watchers[$0].isLive }
    let newStream = Self.newSlots(keeping: openStreams, of: streams.count)
    let newWatcher = Self.newSlots(keeping: liveWatchers, of: watchers.count)
    func moved(_ references: [WatcherReference]) -> [WatcherReference] {
      references.filter { isLive($0) }.map {
        WatcherReference(slot: newWatcher[$0.slot], generation: $0.generation)
      }
    }

    lagging = moved(lagging)
    streams = openStreams.map { slot in
      var stream = streams[slot]
      stream.watchers = stream.watchers.mapValues { $0 == Self.reserved ? $0 : newWatcher[$0] }
      stream.parked = moved(stream.parked)
      return stream
    }
    streamSlots = streamSlots.mapValues { newStream[$0] }
    streamsWithOutput = streamsWithOutput.map { newStream[$0] }.filter { $0 >= 0 }
    reporting = Set(reporting.map { newWatcher[$0] })
    watchers = liveWatchers.map { watchers[$0] }
    index = WatcherIndex()
    for slot in watchers.indices {
      watchers[slot].stream = newStream[watchers[slot].stream]
      index.insert(slot, range: watchers[slot].range)
      if !watchers[slot].isSynced { index.mute(slot) }
    }
    (freeStreams, freeSlots, matched, closed) = ([], [], [], [])
  }

  /// The new slot for each old one that is kept.
  private static func newSlots(keeping kept: [Int], of count: Int) -> [Int] {
    var slots = Array(repeating: -1, count: count)
    for (new, old) in kept.enumerated() { slots[old] = new }
    return slots
  }
}
