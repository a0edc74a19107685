import ApusBase
import EtcdAPI
import StoreActor

/// The watchers of a stream that the member has ended, and whose client has not reacted.
///
/// Go's client reacts to `canceled` by cancelling the watcher or the stream (`run` in clientv3's
/// watch.go). Python's ignore it (`_handle_response` in python-etcd3 and aetcd), but report a failed
/// stream. It fails as UNAVAILABLE, on which clients that can resume their other watchers do so.
///
/// A stream on which every watch was refused fails after a minute. A client that cancels a paused
/// watcher just as the member ends it is taken for one that has not reacted.
struct UnnoticedEnds {
  private static let reactionTime: Duration = .seconds(5)
  /// Longer, because a client may keep such a stream for its next watcher, as it can with etcd.
  private static let refusalReactionTime: Duration = .seconds(60)
  /// The ID in the response to a refused creation.
  private static let refusedID: Int64 = -1

  private var ends: [Int64: (deadline: Instant, reason: String)] = [:]
  private var hasHadWatcher = false

  /// - Parameter hasIgnoredBefore: whether an earlier stream of the connection had to fail. Otherwise
  ///   a refusal leaves the stream's other watchers alone, because no client replies to one.
  mutating func note(_ output: WatchOutput, hasIgnoredBefore: Bool, now: Instant) {
    switch output {
    // etcd would have delivered the compacted events, and etcd-client-py ignores this end too.
    case .denied(let id), .compacted(let id, _, wasSuspended: true):
      ends[id] = (now + Self.reactionTime, EtcdError.permissionDenied.message)
    case .damaged(let id):
      ends[id] = (now + Self.reactionTime, EtcdError(KVError.damagedValue).message)
    // This is where a client arrives that tries again before its permission has returned.
    case .refused(let reason, _) where !hasHadWatcher || hasIgnoredBefore:
      ends[Self.refusedID] = (now + Self.refusalReactionTime, reason)
    // The client's cancellation has crossed the end.
    case .canceled(let id, _): ends[id] = nil
    case .created(let id, _):
      ends[id] = nil
      hasHadWatcher = true
      if !hasIgnoredBefore { ends[Self.refusedID] = nil }
    default: break
    }
  }

  mutating func clientCancelled(_ watchID: Int64) { ends[watchID] = nil }

  /// jetcd reacts by closing its half of the stream, and would apply a later error to the stream's
  /// successor (`handleError` in WatchImpl.java).
  mutating func clientFinished() { ends = [:] }

  var deadline: Instant { ends.values.lazy.map(\.deadline).min() ?? .never }
  var isEmpty: Bool { ends.isEmpty }

  /// The error with which the stream must end now, if any.
  func failure(now: Instant) -> EtcdError? {
    guard !ends.isEmpty, let first = ends.values.min(by: { $0 < $1 }), first.deadline <= now
    else { return nil }
    return EtcdError(.unavailable, first.reason)
  }
}
