import ApusBase
import EtcdAPI
import EtcdClient
import FoundationEssentials
import SwiftProtobuf

/// Creates the watchers of a stream again, each under its ID and behind the last revision that its
/// client has got. Responses therefore never have to be rewritten.
final class WatchReplay: StreamReplay {
  private struct Watcher {
    /// Its start revision follows the responses.
    var request: Etcdserverpb_WatchCreateRequest
    var isCancelling = false

    var byteCount: Int {
      256 + request.key.count + request.rangeEnd.count + 16 * request.filters.count
        + request.unknownFields.data.count
    }
  }

  private enum Request {
    case create(Watcher)
    case cancel(Int64)

    var byteCount: Int {
      if case .create(let watcher) = self { watcher.byteCount } else { MemoryLayout<Self>.stride }
    }
  }

  /// The ID in the response to a progress request.
  private static let allWatchers: Int64 = -1
  private static let progressRequest =
    Etcdserverpb_WatchRequest.with { $0.progressRequest = .init() }.payload

  private(set) var byteCount = 0
  private var watchers: [Int64: Watcher] = [:]
  /// The creations that the member has not answered, which it does in order, and the cancellations
  /// behind them.
  private var pending = FirstInFirstOut<Request>()
  private var pendingIDs: Set<Int64> = []
  /// The watchers whose repeated creation the member has not answered. They come before `pending`.
  private var repeated = FirstInFirstOut<Int64>()
  private var nextID: Int64 = 0
  /// Set after a move, because the new member would hand out the IDs of cancelled watchers again.
  private var assignsIDs = false
  /// The client's progress requests without a response. A member does not respond to all of them.
  private var awaitedProgress = 0
  /// Whether the last progress request was the proxy's own.
  private var isRefreshing = false
  private var isAtApus = false
  private var cluster: UInt64 = 0
  private var highestRevision: Int64 = 0
  private var response = WatchResponseScanner()
  /// Go's client loses events if the fragments of a response do not follow each other.
  private(set) var canMove = true

  var isStarting: Bool { repeated.count > 0 }
  var hangTimeout: Duration { .seconds(60) }

  /// Fails if the token has expired, or if the oldest position is compacted.
  var trial: (method: EtcdMethod, request: Bytes)? {
    let oldest = watchers.values.lazy.map(\.request).min { $0.startRevision < $1.startRevision }
    return oldest.map { (.range, Self.read($0.key, at: $0.startRevision)) }
  }

  /// A read that is permitted to any user who may watch `key`.
  private static func read(_ key: Data, at revision: Int64) -> Bytes {
    var read = Etcdserverpb_RangeRequest()
    read.key = key.isEmpty ? Data([0]) : key
    (read.revision, read.countOnly) = (revision, true)
    return read.payload
  }

  // MARK: Requests

  func start(atApus: Bool) -> [Bytes] {
    (isAtApus, assignsIDs) = (atApus, nextID > 0)
    (response, repeated) = (WatchResponseScanner(), FirstInFirstOut())
    var requests: [Bytes] = []
    // The ID 0 cannot be asked for, but it is the first that a member chooses.
    for (id, watcher) in watchers {
      repeated.append(id)
      requests.append(encode(.create(watcher)))
      if watcher.isCancelling { requests.append(encode(.cancel(id))) }
    }
    var unanswered = exchange(&pending, with: FirstInFirstOut())
    pendingIDs = []
    while let request = unanswered.popFirst() {
      byteCount -= request.byteCount
      requests.append(add(request))
    }
    if awaitedProgress > 0, isAtApus { requests.append(Self.progressRequest) }
    return requests
  }

  /// Keeps the positions of idle watchers ahead of compactions. A member's own notifications come
  /// only every ten minutes by default.
  func refresh() -> Bytes? {
    guard isAtApus, !watchers.isEmpty else { return nil }
    isRefreshing = true
    return Self.progressRequest
  }

  func sending(_ request: Bytes) -> Bytes {
    switch (try? Etcdserverpb_WatchRequest(serializedBytes: request))?.requestUnion {
    case .createRequest(let create): return add(.create(Watcher(request: create)))
    case .cancelRequest(let cancel): return add(.cancel(cancel.watchID))
    case .progressRequest: (awaitedProgress, isRefreshing) = (awaitedProgress + 1, false)
    case nil: break
    }
    return request
  }

  private func add(_ request: Request) -> Bytes {
    var request = request
    if assignsIDs, case .create(var watcher) = request {
      if watcher.request.watchID == 0 {
        while watchers[nextID] != nil || pendingIDs.contains(nextID) { nextID += 1 }
        watcher.request.watchID = nextID
        nextID += 1
      }
      pendingIDs.insert(watcher.request.watchID)
      request = .create(watcher)
    }
    byteCount += request.byteCount
    pending.append(request)
    applyCancellations()
    return encode(request)
  }

  private func applyCancellations() {
    while case .cancel(let id) = pending.first {
      watchers[id]?.isCancelling = true
      byteCount -= pending.popFirst()?.byteCount ?? 0
    }
  }

  private func encode(_ request: Request) -> Bytes {
    var message = Etcdserverpb_WatchRequest()
    switch request {
    case .cancel(let id): message.cancelRequest.watchID = id
    case .create(let watcher):
      message.createRequest = watcher.request
      // This keeps the position of an idle watcher ahead of compactions, as in etcd's proxy.
      message.createRequest.progressNotify = true
    }
    return message.payload
  }

  // MARK: Responses

  func scan(_ bytes: UnsafeRawBufferPointer) { response.scan(bytes) }

  func endResponse() -> ReplayVerdict {
    let response = exchange(&response, with: WatchResponseScanner())
    let id = response.watchID
    canMove = !response.isFragment
    if !isStarting || !response.isCreated {
      highestRevision = max(highestRevision, response.revision)
    }
    if response.isCreated { return created(response) }
    if response.isCanceled {
      byteCount -= watchers.removeValue(forKey: id)?.byteCount ?? 0
    } else if let revision = response.lastEventRevision {
      // The header runs ahead of the events while an etcd member catches up.
      watchers[id]?.request.startRevision = revision &+ 1
    } else if id == Self.allWatchers {
      // etcd before 3.4.31 and 3.5.13 responds even if events are still to come.
      if isAtApus { for id in Array(watchers.keys) { advance(id, past: response.revision) } }
      guard awaitedProgress > 0 else { return isRefreshing ? .drop : .relay }
      awaitedProgress -= 1
    } else {
      advance(id, past: response.revision)
      if watchers[id]?.request.progressNotify != true { return .drop }
    }
    return .relay
  }

  private func advance(_ id: Int64, past revision: Int64) {
    guard let start = watchers[id]?.request.startRevision, start <= revision else { return }
    watchers[id]?.request.startRevision = revision &+ 1
  }

  private func created(_ response: WatchResponseScanner) -> ReplayVerdict {
    if let id = repeated.popFirst() {
      // The revisions of another cluster have another meaning.
      guard !response.isCanceled, response.watchID == id, response.cluster == cluster else {
        return .refused
      }
      guard response.revision < highestRevision else { return .drop }
      return .behind(read: Self.read(watchers[id]?.request.key ?? Data(), at: highestRevision))
    }
    guard case .create(var watcher) = pending.popFirst() else { return .relay }
    pendingIDs.remove(watcher.request.watchID)
    if response.isCanceled {
      byteCount -= watcher.byteCount
    } else {
      if watcher.request.watchID == 0 { nextID = response.watchID &+ 1 }
      if watcher.request.startRevision == 0 {
        watcher.request.startRevision = response.revision &+ 1
      }
      watcher.request.watchID = response.watchID
      (watchers[response.watchID], cluster) = (watcher, response.cluster)
    }
    applyCancellations()
    return .relay
  }
}
