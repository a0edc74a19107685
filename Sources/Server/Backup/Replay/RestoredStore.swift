public import ApusBase
public import ApusStorage
public import StoreActor

/// A store that a replay has built. Its files are removed when it is released.
public final class RestoredStore {
  public let history: HistoryID
  /// Holds the state at ``position`` once the replay has finished.
  public let backend: Backend
  var replay: LogReplay<OfflineStore>

  init(history: HistoryID, backend: Backend, replay: LogReplay<OfflineStore>) {
    self.history = history
    self.backend = backend
    self.replay = replay
  }

  deinit { try? Directory.removeAll(backend.directory) }

  /// The last entry that the store contains.
  public var position: LogPosition { replay.position }

  /// Begins to read the keys with a prefix, for ``nextPage(of:)``.
  public func keys(withPrefix prefix: Bytes) throws -> RangeCursor {
    try replay.store.openRange(prefix: prefix, at: position.revision)
  }

  /// The next encoded `mvccpb.KeyValue` messages in key order, about 1 MiB of them; nil at the end.
  public func nextPage(of cursor: inout RangeCursor) throws -> [Bytes]? {
    try replay.store.nextPage(of: &cursor)
  }
}
