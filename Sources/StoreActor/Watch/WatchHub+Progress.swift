import ApusBase

extension WatchHub {
  /// Answers a WatchProgressRequest: one report for the whole stream if all its watchers are
  /// synced and have reached their start revisions; otherwise nothing, also later.
  public mutating func requestProgress(stream id: StreamID) {
    guard let position = streamSlots[id], isCaughtUp(position) else { return }
    report(.progress(watchID: -1, revision: currentRevision), on: position)
  }

  /// A tick of the progress timer. Each watcher that opted in and had no events since the
  /// last tick is told the current revision, if it is synced and has reached its start. A stream
  /// that takes no events gets no reports either.
  public mutating func progressTick() {
    let ordered = reporting.map { (watchers[$0].stream, watchers[$0].id, $0) }.sorted { $0 < $1 }
    for (position, id, slot) in ordered {
      let isDue =
        watchers[slot].isQuiet && watchers[slot].isSynced
        && watchers[slot].start <= currentRevision && !streams[position].isBlocked
      watchers[slot].isQuiet = true
      if isDue { report(.progress(watchID: id, revision: currentRevision), on: position) }
    }
  }

  private func isCaughtUp(_ position: Int) -> Bool {
    let stream = streams[position]
    guard stream.watcherCount > 0, stream.laggingCount == 0 else { return false }
    if stream.highestStart <= currentRevision { return true }
    return stream.watchers.allSatisfy { _, slot in
      slot < 0 || watchers[slot].start <= currentRevision
    }
  }

  /// Queues a progress notification after all queued output. Later events must not be merged into
  /// an earlier batch, or the notification's revision would be lower than that of events before it.
  private mutating func report(_ progress: WatchOutput, on position: Int) {
    queue(progress, on: position)
    streams[position].mergeFrom = queued.batches.count
  }
}
