import ApusBase

/// A watcher that loses its permission is suspended before it is cancelled, because configuration
/// tools revoke permissions and grant them again. It resumes from the history, and so misses nothing.
extension WatchHub {
  static let suspensionMax: Duration = .seconds(60)

  /// Must be called after each change of users or roles, before the next revision is announced.
  /// - Returns: the changes, with each kind at most once for each stream.
  @discardableResult
  mutating func checkPermissions(now: Instant, _ auth: AuthState) -> [WatchPause] {
    var changes: [WatchPause] = []
    var reportedStreams: [Bool: Set<Int>] = [:]
    for slot in watchers.indices {
      let range = watchers[slot].range
      guard let standing = watchers[slot].owner?.standing(on: range, auth),
        let owner = watchers[slot].owner?.name
      else { continue }
      if standing == .loginEnded {
        endLogin(on: watchers[slot].stream)
        continue
      }
      let isDenied = standing == .denied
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

  /// Ends a whole stream, because clients log in again only for a new one. They resume each watcher
  /// after its last response. If that is older than a compaction, a progress notification saves a
  /// quiet watcher from being cancelled as compacted.
  private mutating func endLogin(on position: Int) {
    guard !streams[position].isClosed else { return }
    for (id, slot) in streams[position].watchers.sorted(by: { $0.key < $1.key }) {
      if slot != Self.reserved, watchers[slot].isSynced, watchers[slot].start <= currentRevision,
        max(watchers[slot].next - 1, watchers[slot].acceptedRevision) <= compactRevision
      {
        queue(.progress(watchID: id, revision: currentRevision), on: position)
      }
      _ = remove(id, from: position)
    }
    queue(.loginEnded, on: position)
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
