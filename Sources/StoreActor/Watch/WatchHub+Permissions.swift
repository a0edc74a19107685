import ApusBase

/// A watcher that loses its permission is suspended before it is cancelled, because configuration
/// tools revoke permissions and grant them again. It resumes from the history, and so misses nothing.
extension WatchHub {
  static let suspensionMax: Duration = .seconds(60)

  /// Must be called after each change of users or roles, before the next revision is announced.
  /// - Returns: the changes, with each kind at most once for each stream.
  @discardableResult
  mutating func checkPermissions(
    now: Instant, isAuthEnabled: Bool = true, mayRead: (AuthName, KeyRange) -> Bool
  ) -> [WatchPause] {
    var changes: [WatchPause] = []
    var reportedStreams: [Bool: Set<Int>] = [:]
    for slot in watchers.indices {
      guard let owner = watchers[slot].owner else { continue }
      let isPermitted = mayRead(owner, watchers[slot].range)
      if isPermitted, isAuthEnabled { watchers[slot].wasPermitted = true }
      let isDenied = !isPermitted && watchers[slot].wasPermitted
      guard isDenied != watchers[slot].isSuspended else { continue }
      if reportedStreams[isDenied, default: []].insert(watchers[slot].stream).inserted {
        changes.append(
          WatchPause(
            user: owner, clientAddress: streams[watchers[slot].stream].clientAddress,
            key: watchers[slot].range.start, hasEnded: !isDenied))
      }
      watchers[slot].suspendedUntil = isDenied ? now + Self.suspensionMax : Instant.never
      if isDenied {
        watchers[slot].wasSuspended = true
        if watchers[slot].isSynced {
          markLagging(slot, next: max(watchers[slot].next, currentRevision + 1))
        }
        nextSuspensionEnd = min(nextSuspensionEnd, watchers[slot].suspendedUntil)
      } else if watchers[slot].next > currentRevision {
        markSynced(slot)
      } else {
        lagging.append(reference(to: slot))
      }
    }
    guard !changes.isEmpty else { return [] }
    lagging = lagging.filter { !isSuspended($0) }
    for position in streams.indices {
      streams[position].parked = streams[position].parked.filter { !isSuspended($0) }
    }
    return changes
  }

  /// Cancels the watchers whose permission has not returned in time.
  mutating func cancelSuspended(now: Instant) {
    guard nextSuspensionEnd <= now else { return }
    for reference in suspended where watchers[reference.slot].suspendedUntil <= now {
      let (id, stream) = (watchers[reference.slot].id, watchers[reference.slot].stream)
      if remove(id, from: stream) { queue(.denied(watchID: id), on: stream) }
    }
    nextSuspensionEnd = suspended.map { watchers[$0.slot].suspendedUntil }.min() ?? .never
  }

  var suspended: [WatcherReference] {
    guard nextSuspensionEnd != .never else { return [] }
    return watchers.indices.map { reference(to: $0) }.filter { isSuspended($0) }
  }

  private func reference(to slot: Int) -> WatcherReference {
    WatcherReference(slot: slot, generation: watchers[slot].generation)
  }

  private func isSuspended(_ reference: WatcherReference) -> Bool {
    isLive(reference) && watchers[reference.slot].isSuspended
  }
}
