public import ApusBase
import ApusScheduling

/// What a client asks for when it creates a watcher (etcdserverpb.WatchCreateRequest).
public struct WatchCreate: Sendable {
  /// Empty means the one-byte key `\0`.
  public var key: Bytes
  /// As received: empty = exactly `key`, one zero byte = everything from `key` on.
  public var rangeEnd: Bytes
  /// First revision wanted; 0 = only what happens after the creation.
  public var startRevision: Int64
  public var progressNotify: Bool
  /// Filter NOPUT.
  public var noPut: Bool
  /// Filter NODELETE.
  public var noDelete: Bool
  public var prevKV: Bool
  /// 0 = the hub picks the stream's next free number.
  public var watchID: Int64
  public var fragment: Bool

  public init(
    key: Bytes, rangeEnd: Bytes = [], startRevision: Int64 = 0, progressNotify: Bool = false,
    noPut: Bool = false, noDelete: Bool = false, prevKV: Bool = false, watchID: Int64 = 0,
    fragment: Bool = false
  ) {
    self.key = key
    self.rangeEnd = rangeEnd
    self.startRevision = startRevision
    self.progressNotify = progressNotify
    self.noPut = noPut
    self.noDelete = noDelete
    self.prevKV = prevKV
    self.watchID = watchID
    self.fragment = fragment
  }

  /// The keys selected, or nil when there can be none (a failed creation, unlike in a range read).
  var range: KeyRange? {
    let range = KeyRange(key: key.isEmpty ? [0] : key, rangeEnd: rangeEnd)
    if case .span(let start, let end) = range, !start.precedes(end) { return nil }
    return range
  }
}

/// Events of one watcher that travel in one response: whole revisions, in order.
public struct WatchBatch: Sendable {
  public let watchID: Int64
  /// With this batch, the watcher has all its events up to this revision. Node's etcd3 resumes after
  /// it (src/watch.ts), and APISIX reloads everything unless it rises (core/config_etcd.lua).
  public internal(set) var headerRevision: Int64
  public internal(set) var events: [WatchEvent]
  /// Sum of the events' sizes in a response.
  public internal(set) var bytes: Int
  /// The client accepts the response cut into fragments.
  public let fragment: Bool
  /// Batches of one hub that have the same number have the same events.
  var listNumber: UInt64?
}

/// One answer or notification of a watch stream, in the order in which it must be sent.
public enum WatchOutput: Sendable {
  /// created.
  case created(watchID: Int64, revision: Int64)
  /// created + canceled with watch id -1: the creation failed.
  case refused(reason: String, revision: Int64)
  /// canceled, on request.
  case canceled(watchID: Int64, revision: Int64)
  /// canceled, because the history it needs is gone. The header's revision is 0.
  case compacted(watchID: Int64, compactRevision: Int64, wasSuspended: Bool = false)
  /// canceled, because the value of its next event cannot be read.
  case damaged(watchID: Int64)
  /// canceled, because its user has lost the permission. The header's revision is 0.
  case denied(watchID: Int64)
  /// No response, but the end of the stream: its client must log in again.
  case loginEnded
  case events(WatchBatch)
  /// No events; everything up to `revision` has been sent. Watch id -1: for the whole stream.
  case progress(watchID: Int64, revision: Int64)
}

/// The outputs of one stream since they were last taken.
public struct WatchDelivery: Sendable {
  /// About the memory that an event or an output needs besides its content.
  static let overheadBytes = 160

  public let stream: WatchHub.StreamID
  public var outputs: [WatchOutput]
  public var eventCount = 0
  /// Sum of the encoded events' sizes, without deferred values.
  public var eventBytes = 0
  public var term: Term = 0
  /// To be returned once the outputs are sent, which makes room for more.
  public var receipt: Int?
  /// The answer to ``DeferredValues/complete(_:for:)``. Such a delivery has no outputs.
  public var slice: WatchSlice?
  /// Set if any of its events has a deferred value.
  public internal(set) var deferred: DeferredValues?

  public var answerCount: Int { outputs.count { if case .events = $0 { false } else { true } } }

  /// The memory that it does not share with other streams.
  public var ownBytes: Int {
    outputs.count * Self.overheadBytes + eventCount * MemoryLayout<WatchEvent>.stride
  }
}

/// A client's watchers have lost their permission, or have got it back.
public struct WatchPause: Sendable {
  public let user: AuthName
  public let clientAddress: String
  /// Of the first of these watchers.
  public let key: Bytes
  public let hasEnded: Bool
}

/// A slice of history that lagging watchers need. The owner reads it and calls `catchUp`.
public struct CatchUpRequest: Sendable {
  /// First revision needed.
  public let from: Int64
  /// Last revision useful in this pass, inclusive. The owner may read less, in whole revisions.
  public let through: Int64
  /// The owner should stop reading after the revision in which it reaches this many records.
  public let recordsMax: Int
  let watchers: [WatcherReference]
  /// Whether the pass advances the ``HistorySweep``.
  let isSweep: Bool
}

/// A watcher's slot, valid as long as the slot's generation is the same.
struct WatcherReference: Sendable {
  let slot: Int
  let generation: UInt64
}

/// Bounds of the hub's queues and passes.
public struct WatchLimits: Sendable {
  /// Encoded event bytes queued per stream between two `takeOutput` calls; exceeded by at most one
  /// revision. Also the output after which a catch-up pass turns to no further watcher.
  public var bytesPerStreamMax = 4 << 20
  /// A revision with more changes is large. Watchers that a pass leaves behind need another one over
  /// all of it, so a pass may exceed that limit by one copy of it.
  public var changesPerSmallRevisionMax = Limits.eventsWithImmediatePrevious
  /// A stream that a revision has filled admits further watchers until their events outnumber its
  /// changes by this many. The others continue from the history.
  public var repeatedEventsMax = 1 << 21
  /// Distinct revisions merged into one response.
  public var revisionsPerBatchMax = 1000
  /// Merging stops at this size. A single revision may be larger: it is never split here.
  public var bytesPerBatchMax = 1 << 20
  /// Revisions and records in one catch-up pass. A pass looks at every lagging watcher, so where
  /// there are more watchers than this, it may read as many records as there are watchers.
  public var passSize = 500

  public init() {}
}

public struct WatchStatistics: Equatable, Sendable {
  public var streams: Int
  public var watchers: Int
  /// Watchers that read history because they are behind the current revision.
  public var slowWatchers: Int
  /// Events queued in the hub and not yet taken.
  public var pendingEvents: Int
  /// Events queued for watchers since the hub exists.
  public var eventsDelivered: UInt64
  /// Revisions of the history that have been read for lagging watchers.
  public var revisionsRead: Int64 = 0
}
